// Package host is the agent that runs on every node. It reconciles the machine with the node's
// declaration (its desired state, signed by the controller) and reports the actual state.
//
// # Applying a declaration
//
// [Host.Accept] verifies a declaration's signature, node, epoch and generation ([Verifier]), and saves it before it reports it as seen.
// It then wakes the runner of each module whose part has changed (renew.go). The other modules keep their outcomes, and their updates
// continue. Package internal/runner schedules the runners. In one turn (turn.go), a runner takes these steps:
//
//	plan     compare the module's declared and observed state, without side effects (plan_module.go, [Plan])
//	stage    pull images by digest, download and unpack archives, unseal secrets in memory (download.go)
//	release  remove what is no longer declared, and free the ports and devices that others now declare (claims.go)
//	wait     for the module's providers, and for the ports and devices that it takes over (ordering.go)
//	switch   activate resources in dependency order: rename a file or an archive's symlink into
//	         place, or set the old container aside (rename it, and stop it unless it can keep
//	         serving its routes) and start the new one (update.go, container.go, service.go)
//	check    wait for each container and service to stay up and pass its health check, if any (health_wait.go)
//	ask      request the same pages from the new and the old containers, if the declaration has a trial (comparison.go)
//	route    switch the ingress to the module's new containers (traffic.go)
//	commit   record the new version as working, or roll the whole module back to its previous one (rollback.go)
//	upgrade  exit if the module specifies a different host binary (handover.go, package succession)
//	report   publish the module's statuses, its outcome, and the counts of its requests ([Host.Report], requests.go)
//
// A generation is applied when every module has applied its part (converge.go). [Host.Converge] gives each runner one turn, and
// [Host.Run] another whenever its module changes. The host also runs one-off commands from the controller, such as restarting a
// resource or reading its log (package commands). Only one turn or command changes a module at a time.
//
// A turn may be interrupted anywhere, even by SIGKILL or a power failure: the next one starts from the observed state
// and converges. [Points] lists the places at which tests interrupt it.
//
// # What modules share
//
//   - Downloads have three slots, and the starts of containers one for each core, or at least four. A stop and a rollback take none. A
//     slot is released before a wait, and expires if its work stalls.
//   - Directories, volumes, pruning and GPU partitioning have short locks (node_locks.go), as networks do in package engine and the
//     firewall's rules in firewall.go.
//   - A declaration names a module's providers only through their grants. Modules that one generation changes therefore start in
//     order, if the earlier one listens on the node or shares a network with the later one.
//   - A runner lists only its own containers. The periodic poll lists all once, and gives each runner its share (survey.go).
//
// # Updates and rollbacks
//
//   - A rollback converges on the previous release. After a successful update, the host stores the module's
//     resources, with secrets still sealed, in releases/MODULE.json. After a failure it plans against that file until
//     the module is retried. There is no undo log.
//   - Old containers are renamed and kept until the update succeeds. A rollback needs no registry, which may be the
//     module that failed.
//   - Only a changed resource causes a rollback. Otherwise one broken container would block all updates of its
//     module. A lost engine connection causes none either.
//   - A missing release is inferred from the running resources. An older host drops a marker from state.json, which
//     invalidates releases stored before a downgrade.
//   - A newer part cancels waits, not changes. Engine calls and the commands of health checks finish, and so does a download that
//     the module still needs. The interrupted version never becomes a release, and keeps its health deadline and its observed uptime
//     if it is still declared.
//   - A failure outlasts unrelated pushes, or frequent ones would hide it. They only bring the next attempt forward. A provider's
//     failure is cleared instead, because the release of each consumer reads that outcome.
//   - So does a rollback. The host stores a digest of the failed module's resources and its entry
//     in the declaration's "retries". The entry is a generation, not a flag, so a host that skips a declaration still
//     sees the request.
//   - Outcomes and readiness are reported per module, as each update ends. They, the waits and the repairs are in the report's
//     "inventory", where older controllers accept unknown keys.
//
// # Crash loops
//
// A crash loop normally fails an update at once. The host tolerates it for the health window when the application may
// be waiting for its database:
//
//   - The module has a new credential, whose login the provider may not have created yet. Without a declared window, that
//     is 60 seconds.
//   - The container comes after one that is also starting and declares no health check.
//   - The module is being installed, and the container shares a network with another of its containers.
//
// # Containers
//
//   - Volumes are the engine's, which copies content and ownership from the image. Labels tie them to a module.
//     Anonymous volumes cannot be labelled or renamed, so volumes.json records them.
//   - Container files are bind mounts from disk. Copying fails with a read-only root, and a tmpfs would be empty when
//     the engine starts containers at boot. The definition hash covers sealed secrets, so it cannot be used to guess
//     their values.
//   - The host runs HEALTHCHECK itself. Docker's first result can take a whole interval. Podman needs systemd for
//     checks and ignores those of OCI images, so there the host reads the image configuration from the registry.
//   - Redaction is per module, so a weak password cannot garble other logs. It skips `mesh exec`, whose user can read
//     the secrets anyway, and where it would corrupt a database dump.
//
// # Containers with routes
//
//   - The ingress's backends file is the only record of which container serves. A host that is killed reads it back,
//     so there is no second copy to disagree. Every step that stops a container first moves its requests away and
//     drains it.
//   - The switch waits for the whole module, or a failing worker would expose a web server that is about to be rolled
//     back.
//   - A health check is trusted at once, and an open port is not. Many programs listen before they connect to their
//     database. In both cases the old container runs until the new one has stayed up, so switching back starts
//     nothing.
//   - An update chooses the container, and a monitor follows it. An update can spend minutes on a download, but a restarted
//     container needs its new address published at once. The monitor writes by compare-and-swap, so it cannot undo a
//     switch.
//   - The old container stops first if a second one of its measured size does not fit in memory (overlap.go). Until the switch,
//     the new one is the first that the host kills for lack of memory.
//   - Routes are part of the definition hash. A wrong port then fails a health check instead of breaking a working
//     container's route.
//
// # Trials
//
// docs/reference/nodes.md has the rules by which a new version is compared with the old one; trial.go has the phases.
//
//   - The soak follows the commit, and runs beside the module's runner (soak.go). A newer version thus replaces the one that serves,
//     and a long soak blocks neither repairs nor commands.
//   - Only the old containers that still run are kept for it. A stopped one would have stale copies of the module's kept files.
//   - A write cannot be repeated, so the visitors' requests test the old version: the host switches back, and returns if that is no
//     better (soak_back.go). The last working version is always the one that serves.
//   - The ingress has the counts, and the state file the trial, so a restarted host continues it.
//
// # Copies
//
// Package reconcile/internal/protocol/copies defines them, and copies.go replaces them.
//
//   - The first copy is updated with the rest of the module, so a bad version fails before it has a request or has stopped a second
//     worker. The others follow one at a time.
//   - Only the last old copy runs until the commit. It takes the requests of a rollback while the others start again.
//
// # After a boot
//
// A node's data may have been restored elsewhere while it was off. The modules that write to its disk, and those that use
// them, therefore wait at a gate; docs/concepts/data-safety.md has the rules.
//
//   - The gate is open while a file in /run exists. Containers mount that file, so the engine cannot start them at boot.
//     Removing their restart policy would do that too, but then no crashed database would restart during a long update or
//     without a host. Docker also restarts "on-failure" containers at boot.
//   - Containers that were created without the mount get no request from the ingress. They are stopped, unless they
//     restart only on failure: a clean exit would end those permanently.
//   - The host opens the gate only after that, even if the answer is immediate. An old replica could otherwise write
//     to the old database between the start of the server and the revocation of its login.
//   - A declaration does not show which mounts are disposable, so those modules wait too.
//
// # Source layout
//
// [Host] consists of parts, each with only the fields that it needs, which wiring.go connects. None of them refers to the Host.
//
//	host.go, wiring.go        lifecycle, and the parts
//	acceptor.go               verifying and storing declarations
//	node_state.go, state.go   the current declaration, and persistent state
//	broker.go, control.go     input from the broker and the local control socket
//	gate.go                   waiting after a boot; see also gate_modules.go and gate_answers.go
//	converge.go, renew.go     waking the runners, and the node's outcome
//	turn.go, outcome.go       one turn of a module's runner, and its outcome; see also module_status.go
//	desired.go, observe.go    the inputs of a plan: declared and observed state
//	plan_module.go            planning one module; module_plan.go has the result
//	update.go                 one module's steps and commit; ordering.go has its waits for other modules
//	release.go, rollback.go   a module's last working version, and rolling back to it
//	container.go, service.go  replacing containers and services; see also runonce.go
//	traffic.go, backends.go   switching and draining the containers behind the ingress
//	trial.go, soak.go         comparing two versions; see also comparison.go, asking.go and package internal/ask
//	monitor.go, repairs.go    following containers between updates, and reporting repairs
//	definition.go             a container's env, files and volumes, for updates and jobs
//	written_files.go          data outside mounts; see also kept_paths.go, undecided_*.go, written_points.go and package internal/layer
//	shared_paths.go           giving workers the kept paths of other containers
//	secrets.go, redact.go     unsealing and redacting secrets
//	handover.go, upgrade.go   upgrading the host itself
//	health.go, health_log.go  health checks, and their results
//	statuses.go, report.go    the statuses of resources, and reports
//	capacity.go, devices.go   machine inventory, used to place modules
//	archive.go, prune.go      archive versions and garbage collection
//	disk_pressure.go          the disk reserve and clean-up (package internal/diskguard); see also memory_pressure.go
//	prefetch.go               pulling images in advance
//	engine, services          running containers and native processes
//	commands, join            one-off commands, which commands.go routes, and joining a mesh
//
// # Source of truth
//
// Container labels, service records and the list of owned paths identify the resources that this host
// created. The state file is only a cache: if it is damaged or missing, the host observes the machine
// again and stops nothing. The host never modifies anything that it did not create, and reports the
// conflict instead. Identity keys are generated once and never overwritten.
//
// The engine restarts containers, and services run in their own sessions, so killing or upgrading
// the host stops neither.
//
// # Running under a root directory
//
// If the layout has a root ([NewLayout]), it is prefixed to declared directories, files and archives.
// It is also prefixed to service executables, service arguments and mount sources that refer to a
// declared path or one of Mesh's own directories. Other paths, such as an engine socket, are unchanged.
//
// # Limits
//
// No resource, section or command runs a program on the machine that the declaration does not
// specify, and the host has no database credentials. A command can run a program inside a container,
// unless [Config.Refuse] forbids it.
//
// # Repairs
//
// The host retains the last 20 repairs while the controller is unreachable. The engine's own restarts after a crash are
// only counted in the status. A changed archive or limit is reported and not repaired (package internal/drift), because that would
// delete a file or interrupt a container.
//
// # Redaction
//
// Redaction covers values of six or more characters, their URL and JSON escapes, and the passwords and tokens inside
// credentials and env-files. It does not cover other encodings, or config that is clearly public; see redact_public.go.
package host
