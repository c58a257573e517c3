// Package catalogue polls git repositories and records the module sources it finds in them. It
// resolves name conflicts and notifies the controller of changes. It never builds a module and
// never removes anything from a machine.
//
// # Polling
//
// Several catalogues can run at once. The one whose [Service.Run] holds an advisory lock is the
// leader, and only the leader polls. Each repository has its own goroutine, which runs one
// ls-remote per interval. If the ref has moved, it makes one shallow fetch
// ([source.Client.Fetch]), walks the trees that changed and parses each changed module.json.
// A single transaction then records the sources, the conflicts, the repository's commit and a row
// in catalogue.changes. After a failure the recorded commit is still the old one, so the next
// poll starts over.
//
// A poll that finds no change writes nothing, except to update last_checked every ten intervals.
//
// # Leader election
//
// The leader holds its lock, a PostgreSQL session lock, on the dedicated connection that it needs for LISTEN anyway.
// Leadership ends when that connection closes, with no lease to renew. Neither feature works through a
// transaction-pooling proxy.
//
// Unlike the controller's workers, the leader needs no fencing. Every write locks the repository's row, so two
// leaders would at worst poll a repository twice.
//
// The leader writes a heartbeat to catalogue.instances once per interval. Reading pg_locks instead would miss a stuck
// process that still holds the lock, and could not distinguish a restart from an outage.
//
// # Module names
//
// A module is identified by its name. A unique index ensures that at most one source row, the
// holder, owns a name. The holder keeps the name, even while its module.json is invalid, until
// the file is deleted or the module is renamed. Any other source with that name is a claimant: it
// is in conflict, and its error names both locations. When the holder disappears a claimant takes
// over, so a module keeps its identity when it moves. Without a claimant the row is only marked
// "removed". An unreadable repository or a deleted branch changes no source.
//
// # Environments
//
// An environment is polled like a repository, with its repository's credential, and its modules are
// named NAME-ENVIRONMENT. A name never moves into or out of an environment. A preview rule lists the
// branches instead, and creates or removes an environment for each that matches its pattern.
//
// # mesh.json
//
// A mesh.json at the root of a repository specifies which modules run on which nodes. Write access to that file
// controls the mesh, so it is parsed only in the one repository that an operator has selected. Parsing the others
// could also cost seconds per commit. The controller compares it with the current state; a commit alone applies
// nothing.
//
// # Reading another ref
//
// For mesh plan --ref, the controller adds a row to catalogue.ref_reads. The leader fetches and parses that ref as a poll would, and
// stores the outcome in the row instead of recording the commit.
//
// # Failures
//
// A failure affects only its repository, which gets a reason and a message and is retried with
// exponential backoff up to [Config.MaxBackoff]. Failing and healthy repositories have separate
// concurrency limits, so hanging servers do not delay the others. If the database connection is
// lost, the leader stops, reconnects and reloads all state from the database.
//
// Database notifications, webhooks and directory watches only reduce latency. Any of them may be
// lost, and the next poll then finds the change.
//
// # Webhooks
//
// Every instance, leader or not, can serve [Service.Hooks]. An incoming webhook is matched to watched repositories by
// URL and authenticated with their secrets (see package notice). The instance then sets refresh_requested on the
// repository and sends a notification that names it, so the leader loads one row. A leader that misses the
// notification finds the flag on its next full read. Nothing else in the payload is trusted, so replays are harmless.
// Webhooks trigger at most one poll of a repository per [minRefreshInterval]. Their outcomes are counted in memory
// and flushed once a second. The response has one of these statuses:
//
//   - 202: Accepted. Webhooks cause at most one poll of a repository every five seconds.
//   - 200: Authenticated, but not a push event.
//   - 400: The body is not JSON, or names no repository.
//   - 401: The signature is missing or wrong, or the repository is unknown. The response does not reveal which.
//   - 408, 413: The body took more than 10 seconds, or is larger than 4 MiB.
//   - 503: The database is unavailable, or too many large webhooks arrived at once.
//
// # Matching a webhook
//
// The comparison of URLs treats HTTPS, SSH and user@host:path URLs alike, and ignores case, a trailing .git or slash,
// and a default port. Any other port must match. A replay only causes a poll, so old timestamps are accepted.
//
// # Credentials
//
// The controller seals a git credential to the catalogue's key, and the catalogue seals it to each builder's key. Each
// copy is bound to its purpose, repository, key and version, so it cannot be moved to another repository.
package catalogue
