-- The classes that a revision can predict. They determine how its labels are parsed.
CREATE TABLE target (
    deployment text    COLLATE "C" NOT NULL,
    revision   text    COLLATE "C" NOT NULL,
    classes    text[]  NOT NULL,
    are_texts  boolean NOT NULL,
    PRIMARY KEY (deployment, revision)
);

-- The pairs in `same` whose label neither revision predicted. Older pairs count as correct. A
-- running program of version 3 writes rows without this count and fails, so its clients keep their
-- records until a newer program accepts them.
ALTER TABLE paired ADD COLUMN both_wrong bigint NOT NULL DEFAULT 0;
