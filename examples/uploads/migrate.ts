// Creates the tables in the database at DATABASE_URL.
import pg from "pg";

const database = new pg.Pool({ connectionString: process.env.DATABASE_URL });
await database.query("CREATE TABLE IF NOT EXISTS uploads (id text PRIMARY KEY, type text NOT NULL)");
await database.end();
