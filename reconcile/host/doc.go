// Package host is the agent that runs on every node. It reconciles the machine with the node's
// declaration (its desired state, signed by the controller) and reports the actual state.
//
// # Applying a declaration
//
//	accept   verify signature, node, epoch and generation, and save the declaration before
//	         acknowledging it ([Host.Accept], [Verifier])
//	plan     compare declared and observed state, without side effects ([Plan])
//	stage    pull images by digest, download and unpack archives, unseal secrets in memory
//	switch   activate resources in dependency order: rename a file or an archive's symlink into
//	         place, or set the old container aside (rename it, and stop it unless it can keep
//	         serving its routes) and start the new one
//	check    wait for each container and service to stay up and pass its health check, if any
//	route    switch the ingress to the module's new containers
//	commit   record each module's new version as working, or roll the whole module back to its previous one
//	upgrade  exit if the declaration specifies a different host binary (package succession)
//	report   publish the outcome and resource statuses, on change and periodically ([Host.Report])
//
// The steps from plan to upgrade form a reconcile pass ([Host.Converge]). [Host.Run] starts a pass whenever
// something changes. The host also runs one-off commands from the controller, such as restarting a
// resource or reading its log (package commands). Only one pass or command changes the machine at a time.
//
// A pass may be interrupted anywhere, even by SIGKILL or a power failure: the next one starts from
// the observed state and converges. [Points] lists the places at which tests interrupt it.
//
// # Source layout
//
//	host.go, state.go         lifecycle, main loop and persistent state
//	broker.go, control.go     input from the broker and the local control socket
//	converge.go, pass.go      a pass and its outcome
//	desired.go, observe.go    the inputs of a plan: declared and observed state
//	update.go                 one module's steps and commit
//	release.go, rollback.go   a module's last working version, and rolling back to it
//	container.go, service.go  replacing containers and services; see also runonce.go
//	traffic.go, backends.go   switching and draining the containers behind the ingress
//	monitor.go, repairs.go    following containers between passes, and reporting repairs
//	definition.go             a container's env, files and volumes, for the engine
//	secrets.go, redact.go     unsealing and redacting secrets
//	handover.go, upgrade.go   upgrading the host itself
//	health.go, report.go      health checks and reports
//	capacity.go, devices.go   machine inventory, used to place modules
//	archive.go, prune.go      archive versions and garbage collection
//	prefetch.go               pulling images in advance
//	engine, services          running containers and native processes
//	commands, join            one-off commands, and joining a mesh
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
package host
