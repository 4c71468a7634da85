-- Arrival times, in ticks (see tick.py). A running program of version 1 writes rows without a tick
-- and fails, so its clients keep their records until a newer program accepts them.
ALTER TABLE arrival ADD COLUMN tick bigint NOT NULL DEFAULT 0;
-- The tick of this migration. Older rows use their own timestamp, capped at this tick.
ALTER TABLE arrival ADD COLUMN begun bigint NOT NULL DEFAULT 0;
ALTER TABLE prediction ADD COLUMN tick bigint NOT NULL DEFAULT 0;

-- Served predictions, by the tick of their arrival.
CREATE TABLE cohort (
    day        date   NOT NULL,
    sequence   bigint NOT NULL,
    tick       bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    answers    bigint NOT NULL,
    PRIMARY KEY (deployment, revision, tick, sequence, day)
) PARTITION BY RANGE (day);

-- Served predictions with a label, by the tick at which both had arrived.
CREATE TABLE labelled (
    day        date   NOT NULL,
    sequence   bigint NOT NULL,
    tick       bigint NOT NULL,
    known      bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    answers    bigint NOT NULL,
    wrong      bigint NOT NULL,
    PRIMARY KEY (deployment, revision, tick, known, sequence, day)
) PARTITION BY RANGE (day);

-- The sum of a prediction's events before and after each commit that changed it, so that a query
-- can clip it to any bounds.
CREATE TABLE worth (
    day        date   NOT NULL,
    sequence   bigint NOT NULL,
    number     bigint NOT NULL,
    tick       bigint NOT NULL,
    known      bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    name       text   COLLATE "C" NOT NULL,
    before     double precision NOT NULL,
    after      double precision NOT NULL,
    PRIMARY KEY (deployment, revision, name, tick, known, sequence, number, day)
) PARTITION BY RANGE (day);

-- The few predicted values of each deployment that are counted by name.
CREATE TABLE class (
    day        date NOT NULL,
    deployment text COLLATE "C" NOT NULL,
    prediction text COLLATE "C" NOT NULL,
    PRIMARY KEY (deployment, prediction)
);

-- How often each of them was predicted. NULL counts all others.
CREATE TABLE said (
    day        date   NOT NULL,
    sequence   bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    revision   text   COLLATE "C" NOT NULL,
    prediction text   COLLATE "C",
    answers    bigint NOT NULL
) PARTITION BY RANGE (day);
CREATE INDEX said_since ON said (deployment, revision, sequence);

CREATE TABLE agreed (
    day        date   NOT NULL,
    sequence   bigint NOT NULL,
    deployment text   COLLATE "C" NOT NULL,
    first      text   COLLATE "C" NOT NULL,
    second     text   COLLATE "C" NOT NULL,
    same       bigint NOT NULL,
    different  bigint NOT NULL,
    PRIMARY KEY (deployment, first, second, sequence, day)
) PARTITION BY RANGE (day);
