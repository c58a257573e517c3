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
//   - internal/observe/status: status, why, trace and graph, which span the other extensions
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
//   - Framework, work queue, transactions: extension, work, internal/parent, internal/ports
//   - Nodes, joining, secrets, mesh.json: inventory, internal/machines/cloudjoin, secrets, state, internal/release/refplan
//   - Scheduling, healing: placement, capacity
//   - Build queue, platforms: builds
//   - Declarations, databases, pushes: compose, delivery, rollout, internal/release/releases, internal/release/splice, internal/release/removal
//   - Deploys, launches, removals, drains, restarts: internal/release/operations
//   - Commands, jobs, streams: dispatch, internal/release/jobs, internal/network/streams
//   - Sandboxes, bare metal: internal/machines/sandboxes, internal/machines/baremetal
//   - Routes, certificates: internal/network/routing, internal/network/dns01
//   - Environments: internal/release/environments, internal/release/isolation
//   - Observation: internal/observe/dashboard, internal/observe/status, internal/observe/monitoring, nodes, fleet, events
//   - Access, audit: iam, internal/access/signin, internal/access/exposure, internal/access/loadedplugins, tenancy, quorum, audit, auditsinks
//   - High availability: internal/machines/controlplane, internal/network/endpoints
//   - Storage upkeep: registries, retention, history
//   - Backups: backup (the mesh), internal/data/appbackup (modules' data), internal/data/moduledata (holds, generations)
//   - Node agent: host and its services, systemd, succession, commands, streams, internal/appdata, internal/mig
//   - Test support: reconciletest, simulator
package reconcile
