-- Its host has signed answers, and is not believed without from then on.
ALTER TABLE nodes ADD COLUMN signs boolean NOT NULL DEFAULT false;
