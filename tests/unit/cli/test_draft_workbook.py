from sluice.services.project import write_draft
from support.cli.printed import assert_line
from support.data.workbooks import workbook


def test_error_cells_of_a_workbook_are_counted(tmp_path):
    rows = [["age", "bought"], *([20 + k % 37, "yes" if k % 3 else "no"] for k in range(90))]
    broken = '<row><c t="e"><v>#REF!</v></c></row>'
    (tmp_path / "in.xlsx").write_bytes(workbook(rows, broken))
    findings = write_draft(
        "shop", tmp_path / "sluice.yaml", {"path": str(tmp_path / "in.xlsx")}, "bought"
    )
    assert_line("\n".join(findings), "#", " 1")
