-- The unordered scores of the predictions that a row counts. They are binned at query time, when
-- the edges are known. Older rows have none. A running program of version 2 writes rows without
-- scores and fails, so its clients keep their records until a newer program accepts them.
ALTER TABLE said ADD COLUMN numbers     double precision[] NOT NULL DEFAULT '{}';
ALTER TABLE said ADD COLUMN confidences double precision[] NOT NULL DEFAULT '{}';
