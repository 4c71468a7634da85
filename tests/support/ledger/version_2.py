"""A file that the program of version 2 has written, as it was released: a rollout under way."""

VERSION_2 = """
BEGIN TRANSACTION;
CREATE TABLE conflict (
    kind       TEXT NOT NULL CHECK (kind IN ('prediction', 'label', 'event')),
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    witness    TEXT NOT NULL,
    kept       TEXT NOT NULL,
    refused    TEXT NOT NULL,
    at         REAL NOT NULL,
    PRIMARY KEY (kind, request_id, row, witness, refused)
) WITHOUT ROWID;
INSERT INTO "conflict" VALUES('label','r0',0,'','1','0',2000.0);
CREATE TABLE event (
    sequence   INTEGER PRIMARY KEY,
    event_id   TEXT NOT NULL,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    name       TEXT NOT NULL,
    value      REAL NOT NULL,
    at         REAL NOT NULL
);
INSERT INTO "event" VALUES(12,'e1','r1',0,'purchase',2.0,3000.0);
CREATE TABLE label (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    label      TEXT NOT NULL,
    at         REAL NOT NULL
);
INSERT INTO "label" VALUES(9,'r0',0,'1',2000.0);
INSERT INTO "label" VALUES(10,'r1',0,'1.0',2000.0);
INSERT INTO "label" VALUES(11,'r2',0,'yes',2000.0);
CREATE TABLE moment (
    tick  INTEGER PRIMARY KEY,
    first INTEGER NOT NULL
);
INSERT INTO "moment" VALUES(100006,1);
INSERT INTO "moment" VALUES(100012,3);
INSERT INTO "moment" VALUES(100018,5);
INSERT INTO "moment" VALUES(100024,7);
CREATE TABLE pair (
    deployment TEXT NOT NULL,
    first      TEXT NOT NULL,
    second     TEXT NOT NULL,
    answered   INTEGER NOT NULL,
    labelled   INTEGER NOT NULL,
    PRIMARY KEY (deployment, first, second)
) WITHOUT ROWID;
INSERT INTO "pair" VALUES('churn','churn-a','churn-b',4,3);
CREATE TABLE prediction (
    sequence   INTEGER PRIMARY KEY,
    request_id TEXT NOT NULL,
    row        INTEGER NOT NULL,
    deployment TEXT NOT NULL,
    revision   TEXT NOT NULL,
    prediction TEXT NOT NULL,
    confidence REAL,
    mirrored   INTEGER NOT NULL,
    at         REAL NOT NULL
);
INSERT INTO "prediction" VALUES(1,'r0',0,'churn','churn-a','1',0.9,0,1000060.0);
INSERT INTO "prediction" VALUES(2,'r0',0,'churn','churn-b','0',0.9,0,1000060.0);
INSERT INTO "prediction" VALUES(3,'r1',0,'churn','churn-a','1',0.9,0,1000120.0);
INSERT INTO "prediction" VALUES(4,'r1',0,'churn','churn-b','1',0.9,0,1000120.0);
INSERT INTO "prediction" VALUES(5,'r2',0,'churn','churn-a','1',0.9,0,1000180.0);
INSERT INTO "prediction" VALUES(6,'r2',0,'churn','churn-b','0',0.9,0,1000180.0);
INSERT INTO "prediction" VALUES(7,'r3',0,'churn','churn-a','1',0.9,0,1000240.0);
INSERT INTO "prediction" VALUES(8,'r3',0,'churn','churn-b','1',0.9,0,1000240.0);
CREATE TABLE present (last INTEGER NOT NULL, tick INTEGER NOT NULL);
INSERT INTO "present" VALUES(12,100024);
CREATE UNIQUE INDEX prediction_key ON prediction (request_id, row, revision);
CREATE INDEX prediction_arrival ON prediction (deployment, revision, sequence);
CREATE UNIQUE INDEX label_key ON label (request_id, row);
CREATE UNIQUE INDEX event_key ON event (event_id);
CREATE INDEX event_about ON event (request_id, row, name);
CREATE TRIGGER pair_answered AFTER INSERT ON prediction BEGIN
    INSERT INTO pair
    SELECT NEW.deployment, MIN(NEW.revision, other.revision), MAX(NEW.revision, other.revision),
           1, label.sequence IS NOT NULL
    FROM prediction AS other LEFT JOIN label USING (request_id, row)
    WHERE other.request_id = NEW.request_id AND other.row = NEW.row
      AND other.deployment = NEW.deployment AND other.revision <> NEW.revision
    ON CONFLICT DO UPDATE SET answered = answered + 1, labelled = labelled + excluded.labelled;
END;
CREATE TRIGGER pair_labelled AFTER INSERT ON label BEGIN
    INSERT INTO pair
    SELECT one.deployment, one.revision, two.revision, 0, 1
    FROM prediction AS one JOIN prediction AS two USING (request_id, row)
    WHERE one.request_id = NEW.request_id AND one.row = NEW.row
      AND one.deployment = two.deployment AND one.revision < two.revision
    ON CONFLICT DO UPDATE SET labelled = labelled + excluded.labelled;
END;
COMMIT;
PRAGMA user_version = 2;
"""
