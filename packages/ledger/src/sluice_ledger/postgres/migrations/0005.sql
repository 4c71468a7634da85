-- The unordered absolute errors of the regression predictions that a row counts. They are clipped
-- and summed at query time. A corrected label cancels an error by repeating it with a negative
-- sign. Older rows have none. A running program of version 4 writes rows without errors and fails,
-- so its clients keep their records until a newer program accepts them.
ALTER TABLE labelled ADD COLUMN errors        double precision[] NOT NULL DEFAULT '{}';
ALTER TABLE paired   ADD COLUMN first_errors  double precision[] NOT NULL DEFAULT '{}';
ALTER TABLE paired   ADD COLUMN second_errors double precision[] NOT NULL DEFAULT '{}';
