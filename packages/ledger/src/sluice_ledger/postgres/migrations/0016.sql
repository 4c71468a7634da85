-- The columns of `sluice_ledger.scopes`. Earlier records are shared. Only the key of `label` is rebuilt.

ALTER TABLE event ADD COLUMN deployment text COLLATE "C" NOT NULL DEFAULT '*';
ALTER TABLE label ADD COLUMN deployment text COLLATE "C" NOT NULL DEFAULT '*';
ALTER TABLE label DROP CONSTRAINT label_pkey;
ALTER TABLE label ADD PRIMARY KEY (request_id, row_index, deployment, day);
