// Package mesh is a guide to this repository; nothing imports it. It follows one commit from git push until a node runs it.
// Each stage lists its functions in order, with their directories. A test checks that they exist and are in use.
//
// # Layout
//
//	catalogue          watches repositories
//	builder, registry  build and store artifacts
//	reconcile          the controller's wiring, and the public API for clients and plugins
//	reconcile/host     the node agent, which links nothing of the controller
//	genesis, packages  install, upgrade and recover a mesh
//	schema             the documents, such as module.json
//	cmd                each program's main package; cmd/mesh/internal is the CLI
//	modules            the module.json of each shipped module
//	internal           shared libraries, which import none of the above but schema
//
// The controller is in reconcile/internal. Each group imports only those below it, and its doc.go lists its packages.
//
//	observe             status, metrics, the dashboard
//	workflows           deploy, launch, environments, mesh.json, new keys
//	machines            logs, exec, bare metal, sandboxes
//	data                backups, restores, moves, recovery
//	release             declarations, pushes, rollbacks, jobs
//	artifacts, network  builds, registries; routes, certificates
//	model               nodes, assignments, secrets, capacity; reconcile/compose
//	access, events      operators, roles, approvals, audit; events, webhooks
//	contract            reconcile/extension, and its private parts
//	protocol            what the host needs too; reconcile/api and reconcile/command
//
// # The life of a commit
//
// Seen. The catalogue's leader polls the ref of each repository, or watches its files if it is
// local, and fetches when the ref changes. One transaction stores every parsed module.json, the
// tree hash of its directory and a notification for the controller, so a crash loses nothing.
//
//	catalogue  Service.pollRepository
//	catalogue  Service.fetchAndRecordCommit
//	schema     ParseModule
//
// Behind. A module is behind when its source tree or build recipe differs from the one that its
// manifest was built from. This is computed on request and never stored.
//
//	reconcile/internal/artifacts/builds  Builds.loadModules
//	catalogue                            Behind
//
// Built. "mesh build --behind" stores one job per module, and a reconciler publishes the jobs to
// the queue that all builders consume. A builder clones the commit, builds and verifies every
// artifact, and then uploads blobs, images and finally the manifest. It publishes a result; the
// controller records the first result for each job and updates the module's current manifest.
//
//	reconcile/internal/artifacts/builds  Builds.requestBuilds
//	reconcile/internal/artifacts/builds  Builds.publishJob
//	builder                              Worker.runJob
//	builder                              buildRun.runPhases
//	builder                              Worker.publishResult
//	reconcile/internal/artifacts/builds  Builds.Record
//
// Declared. The controller composes each node's declaration from its assignments. Composition is
// a pure function, so plan and push compute the same result. Secrets stay sealed to their node.
// The result is stored as parts, such as one module or one login, which are released separately.
//
//	reconcile/internal/release/desired  Composer.composeNode
//	reconcile/compose                   Compose
//	reconcile/internal/model/parts      Split
//
// Pushed. "mesh push" checks that the declarations still match the plan shown, and starts a release
// of each changed module. Each step signs and stores a node's next generation, and a reconciler
// publishes it until the host acknowledges it. "mesh deploy" starts an operation, in which the
// controller polls, builds and releases one module. Every release has the same order: providers,
// release jobs, one replica, its soak, and then the others. The doc.go of package releases has each step.
//
//	reconcile/internal/release/releases  service.planPush
//	reconcile/internal/release/releases  service.pushPlans
//	reconcile/internal/release/plan      DividePush
//	reconcile/internal/release/plan      Release
//	reconcile/internal/release/releases  runner.advance
//	reconcile/internal/release/delivery  Delivery.Send
//	reconcile/internal/release/delivery  Delivery.publishDeclaration
//
// Applied. The host verifies the signature, node, epoch and generation, and saves the declaration
// to disk. It fetches the artifacts, updates each module's resources in order, and rolls back a
// module that fails its health checks.
//
//	reconcile/host  acceptor.acceptFromBroker
//	reconcile/host  nodeLoop.run
//	reconcile/host  moduleTurn.take
//	reconcile/host  reporter.report
//
// Checked. The host's report describes the state it observed, and says whether more requests fail than before.
// The release then takes its next step, or is rolled back.
//
//	reconcile/internal/model/inventory   Inventory.handleHostMessage
//	reconcile/internal/model/parts       Node.Running
//	reconcile/internal/release/releases  wakeOnReport
//	reconcile/internal/release/releases  runner.checkOutcome
//
// # Table ownership
//
// A table, view or SQL function belongs to the package whose migration creates it. Package internal/test/guards checks these rules:
//
//   - Only the owner writes, alters or locks a table, adds a trigger to it, or calls its SQL functions. Other packages
//     use a function of the owner that takes their transaction, such as inventory.SetAddress. The controller changes
//     the catalogue only through its request_* functions.
//   - A package reads another's table only if it is shared or tableLayers lists the read, and the owner is in a lower layer.
//     Prefer such a join to one call per row. To read from a higher layer, use extension.Ports; to see queued work,
//     work.Pending; and to act on every extension's data, a hook of extension.Extension.
//   - Statements spell out their table names. Only the migration runner, backup and restore compute them.
//
// # Migrations
//
// Two versions can share the database during an upgrade, and the previous one can be rolled back to after the new one has
// migrated. Down migrations would lose data and would have to work at the worst moment, so there are none. Instead:
//
//   - A migration only adds tables, indexes and columns with defaults. It may replace an index that enforces nothing.
//   - To change or drop something that the previous release uses, raise schema.Protocol, and make the first line
//     "-- phase: finishing". The migration then waits until the controller's upgrade has succeeded on all of its nodes, after which
//     a rollback is refused. A test enforces this.
//   - With "-- phase: repeated", it also runs at each start until then. That suits an idempotent rewrite of rows that the new
//     release must never see, and that the previous one writes again after a rollback.
//   - A released migration is never edited. Its checksum covers comments too.
//   - Queries name their columns, and a controller ignores ledger entries that it does not know.
//
// # Stored names
//
// Some extensions have a name other than their package's, because migrations are stored under it: glance is status, node-controllers
// is nodehealth, fleet is drift, quorum is approvals, ingress is routing, commands is dispatch, tunnels is streams, and data-backups
// is appbackup.
package mesh
