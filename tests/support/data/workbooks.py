"""Minimal workbooks that Excel can open."""

import io
import zipfile
from collections.abc import Sequence
from datetime import datetime
from typing import Any
from xml.sax.saxutils import escape

_TYPES = (
    '<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">'
    '<Default Extension="rels" '
    'ContentType="application/vnd.openxmlformats-package.relationships+xml"/>'
    '<Default Extension="xml" ContentType="application/xml"/></Types>'
)
_RELATIONS = (
    '<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">{}'
    "</Relationships>"
)
_RELATION = (
    '<Relationship Id="r{}" Target="{}" Type="http://schemas.openxmlformats.org/officeDocument/'
    '2006/relationships/{}"/>'
)
_MAIN = 'xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"'
_BOOK = (
    f'<workbook {_MAIN} xmlns:r="http://schemas.openxmlformats.org/officeDocument/2006/'
    'relationships"><sheets><sheet name="Sheet1" sheetId="1" r:id="r1"/>{}</sheets></workbook>'
)
_STYLES = (
    f'<styleSheet {_MAIN}><cellXfs count="2"><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs>'
    "</styleSheet>"
)


def workbook(
    rows: Sequence[Sequence[Any]], last: str = "", shared: str = "", copies: Sequence[str] = ()
) -> bytes:
    """A workbook with one sheet of these cells: texts, numbers and dates.

    `last` is XML that follows the rows, and `shared` is the only shared string. `copies` names
    further sheets with the same cells.
    """
    body = "".join(f"<row>{''.join(map(_cell, row))}</row>" for row in rows) + last
    links = _RELATION.format(1, "worksheets/sheet1.xml", "worksheet")
    sheets = "".join(
        f'<sheet name="{name}" sheetId="{number}" r:id="r1"/>'
        for number, name in enumerate(copies, 2)
    )
    parts = {
        "[Content_Types].xml": _TYPES,
        "_rels/.rels": _RELATIONS.format(_RELATION.format(1, "xl/workbook.xml", "officeDocument")),
        "xl/workbook.xml": _BOOK.format(sheets),
        "xl/_rels/workbook.xml.rels": _RELATIONS.format(
            links + _RELATION.format(2, "styles.xml", "styles")
        ),
        "xl/styles.xml": _STYLES,
        "xl/sharedStrings.xml": f"<sst {_MAIN}><si><t>{escape(shared)}</t></si></sst>",
        "xl/worksheets/sheet1.xml": f"<worksheet {_MAIN}><sheetData>{body}</sheetData></worksheet>",
    }
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, text in parts.items():
            archive.writestr(name, text)
    return packed.getvalue()


def _cell(value: Any) -> str:
    if isinstance(value, str):
        return f'<c t="inlineStr"><is><t>{escape(value)}</t></is></c>'
    if isinstance(value, datetime):
        return f'<c s="1"><v>{(value - datetime(1899, 12, 30)).days}</v></c>'  # noqa: DTZ001
    return f"<c><v>{value}</v></c>"
