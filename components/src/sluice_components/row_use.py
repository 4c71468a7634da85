"""What became of the rows that validation kept, in words for the terminal and the model card."""

from sluice_components.project.config import Project, TemporalSplit


def describe_row_use(project: Project, *, kept: int, train: int, holdout: int) -> str:
    """Rows that were learned from, held out, and neither, with the reasons that can apply."""
    used, unused = f"{train:,} rows for training, {holdout:,} held out", kept - train - holdout
    if unused <= 0:
        return used
    target, split = project.target.column, project.split
    reasons = {
        f"without {target}": any(one.nullable for one in project.columns if one.name == target),
        "outside of the window": project.window is not None,
        "in the gap of the split": isinstance(split, TemporalSplit) and bool(split.gap),
    }
    why = " or ".join(reason for reason, applies in reasons.items() if applies)
    return f"{used}, {unused:,} not used: {why}"
