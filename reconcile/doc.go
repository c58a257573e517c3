// Package reconcile assembles the controller, which tracks the desired, pushed and reported
// state of every node.
//
// [New] registers the built-in extensions on one extension host. The main ones are:
//
//   - inventory: nodes, assignments and manifests
//   - secrets: secrets encrypted for a single node
//   - builds: build requests and results
//   - delivery, rollout: composing declarations and pushing them, optionally in waves
//   - retention, history: pruning the registry and the database
//   - backup: writing the mesh to a single file
//   - dispatch: commands sent to hosts
//   - iam, quorum, tenancy, audit: permissions, approvals, tenants and the audit log
//   - nodes, fleet: node health
//   - events: events and outgoing webhooks
//   - internal/status: status, why, trace and graph, which span the other extensions
//
// [Controller.Serve] migrates the database, starts the extensions and serves HTTPS.
//
// The installer calls [Adopt] to record a new mesh and get its first declaration, or
// [LoadBackup] and [Resume] to restore one.
//
// PostgreSQL is the source of truth. The controller starts and serves requests while the broker
// is unreachable; work that needs the broker waits in the work queue.
//
// # Packages by subject
//
// Most packages explain their design in their package comment.
//
//   - API: api, apiclient, command, internal/apidoc
//   - Framework, work queue, transactions: extension, work
//   - Nodes, joining, secrets, mesh.json: inventory, internal/cloudjoin, secrets, state, internal/refplan
//   - Scheduling, healing: placement, capacity
//   - Build queue, platforms: builds
//   - Declarations, databases, pushes: compose, delivery, rollout, internal/releases, internal/splice, internal/removal
//   - Deploys, launches, removals, drains, restarts: internal/operations
//   - Commands, jobs, streams: dispatch, internal/jobs, internal/streams
//   - Sandboxes, bare metal: internal/sandboxes, internal/machines
//   - Routes, certificates: internal/routing, internal/dns01
//   - Environments: internal/environments, internal/isolation
//   - Observation: internal/dashboard, internal/status, internal/monitoring, nodes, fleet, events
//   - Access, audit: iam, internal/signin, internal/exposure, internal/loadedplugins, tenancy, quorum, audit, auditsinks
//   - High availability: internal/controlplane, internal/endpoints
//   - Storage upkeep: registries, retention, history
//   - Backups: backup (the mesh), internal/appbackup (modules' data), internal/moduledata (holds, generations)
//   - Node agent: host and its services, systemd, succession, commands, streams, internal/appdata, internal/mig
//   - Test support: reconciletest, simulator
package reconcile
