// Package host is one node's reconciler: it makes a machine be what the signed declaration
// for it says, and says back what is.
//
// # The way of a declaration
//
//	accept   from the broker or a local command: signature, node, epoch and generation are checked, and
//	         it is on disk before it is acknowledged ([Host.Accept], [Verifier])
//	plan     declared against observed, purely ([Plan]); a plan is a value that is printed and run
//	stage    pull by digest, fetch and unpack beside, open sealed values in memory
//	switch   resource by resource in dependency order; a file by rename, an archive by one
//	         rename of a link, a container by keeping its predecessor aside
//	observe  each container and service for its window: its health check, or samples without a restart
//	settle   commit each module as a whole, or return it to its previous release
//	succeed  end, where another program is declared for the host itself (package succession)
//	report   the outcome and how each resource is, at every change and every few seconds ([Host.Report])
//
// Plan to succeed are one pass ([Host.Converge]); [Host.Run] makes one whenever something has
// changed. Beside passes the host does what the controller asks for once, as a restart
// or reading a log (package commands). Whatever changes the machine waits for its turn.
//
// A pass that is broken off anywhere, by kill -9 or a power cut, is followed by one that
// starts from what is really there and converges. [Points] lists the places in between.
//
// # Where to read
//
//	host.go                   the host's life, and what it remembers
//	broker.go, control.go     what it is told, from afar and on this machine
//	converge.go, pass.go      a pass and its outcome
//	wanted.go, observe.go     the two sides of a plan: declared and observed
//	update.go                 one module's steps and commit
//	release.go, rollback.go   the last version that worked, and the return to it
//	container.go, service.go  how programs are switched; also runonce.go
//	definition.go             a container's env, files and volumes, for the engine
//	secrets.go, redact.go     unsealing, and keeping values out of output
//	succeed.go                the host's own successor
//	health.go, survey.go      health checks and the report
//	capacity.go, devices.go   what else it says of the machine, so that modules can be placed there
//	archive.go, prune.go      versions of archives, and what is no longer needed
//	prefetch.go               images that are pulled before anybody needs them
//	engine, services          what runs: containers, and processes without an engine
//	commands, join            what the controller asks for, and how a machine becomes a node
//
// # What is true
//
// Labels on containers, records of services and the manifest of owned paths say what this
// host made; the state file is a cache. With the cache truncated or gone nothing is stopped:
// what is there is looked at again. Things the host did not make are never touched: they are
// refused by name. Identity keys are made once and never overwritten.
//
// The engine restarts containers and services run in sessions of their own, so killing or
// upgrading the host stops neither.
//
// # Beneath one directory
//
// With a root ([NewLayout]) every declared path of the machine lies beneath it: directories, files,
// archives, the programs of services, their arguments that name such a path, and the sources
// of mounts that are declared or belong to the mesh's own directories. Mounts of other things,
// an engine's socket for one, are left as they are.
//
// # What it cannot do
//
// There is no resource, section or command that runs something on the machine which the
// declaration does not say, and no credential of a database. A command may run in a container,
// unless the host's configuration refuses it.
package host
