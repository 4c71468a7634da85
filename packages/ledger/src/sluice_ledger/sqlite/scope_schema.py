"""The columns of `sluice_ledger.scopes`, added in version 15. Earlier records are shared."""

SCOPE_TABLES = """
ALTER TABLE label ADD COLUMN deployment TEXT NOT NULL DEFAULT '*';
ALTER TABLE event ADD COLUMN deployment TEXT NOT NULL DEFAULT '*';
DROP INDEX label_key;
CREATE UNIQUE INDEX label_key ON label (request_id, row, deployment);

DROP VIEW labelled_answer;
CREATE VIEW labelled_answer AS
SELECT completion.deployment, completion.revision, completion.sequence, request_id,
       row AS row_index, prediction, confidence, prediction.at, label,
       (SELECT segments FROM tag WHERE tag.sequence = completion.answer) AS segments
FROM completion CROSS JOIN prediction ON prediction.sequence = completion.answer
CROSS JOIN label USING (request_id, row)
WHERE label.deployment = (
    SELECT MAX(own.deployment) FROM label AS own
    WHERE own.request_id = prediction.request_id AND own.row = prediction.row
      AND own.deployment IN (completion.deployment, '*')
);
"""
