// A file store. Contents are in UPLOAD_DIR, and their index is in the database at DATABASE_URL.
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { promisify } from "node:util";
import express from "express";
import pg from "pg";

interface Upload {
  id: string;
  type: string;
}

const directory = resolve(process.env.UPLOAD_DIR ?? ".");
const greeting = await readFile("greeting.txt", "utf8");

const database = new pg.Pool({ connectionString: process.env.DATABASE_URL });
database.on("error", (error) => console.error("database connection lost:", error.message));

async function detectType(path: string): Promise<string> {
  const { stdout } = await promisify(execFile)("file", ["--brief", "--mime-type", path]);
  return stdout.trim();
}

const app = express();

app.get("/up", (_request, response) => {
  response.sendStatus(200);
});

app.get("/", async (_request, response) => {
  const { rows } = await database.query<{ count: string }>("SELECT count(*) FROM uploads");
  response.type("text").send(`${greeting}uploads: ${rows[0].count}\n`);
});

app.post("/files", express.raw({ type: () => true, limit: "10mb" }), async (request, response) => {
  const id = randomUUID();
  const path = resolve(directory, id);
  await writeFile(path, request.body ?? "");
  await database.query("INSERT INTO uploads VALUES ($1, $2)", [id, await detectType(path)]);
  response.status(201).type("text").send(`/files/${id}\n`);
});

app.get("/files/:id", async (request, response) => {
  const { rows } = await database.query<Upload>("SELECT id, type FROM uploads WHERE id = $1", [request.params.id]);
  if (rows.length === 0) {
    response.sendStatus(404);
    return;
  }
  response.attachment().type(rows[0].type).sendFile(rows[0].id, { root: directory });
});

const server = app.listen(3000);
process.on("SIGTERM", () => server.close(() => void database.end()));
