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
// Most packages explain their design in their package comment. Each group below internal lists its own packages.
//
//   - API: api, apiclient, command, internal/apidoc
//   - Framework, work queue, transactions: extension, work, internal/parent
//   - Nodes, joining, secrets, mesh.json: inventory, secrets, state, internal/machines
//   - Scheduling, healing: placement, capacity
//   - Build queue, platforms: builds
//   - Declarations, pushes, deploys, jobs, environments: compose, delivery, rollout, internal/release
//   - Commands, streams, routes, certificates: dispatch, internal/network
//   - Observation: nodes, fleet, events, internal/observe
//   - Access, audit: iam, tenancy, quorum, audit, auditsinks, internal/access
//   - Storage upkeep: registries, retention, history
//   - Backups: backup (the mesh), internal/data (modules' data)
//   - Node agent: host and its services, systemd, succession, commands, streams
//   - Test support: reconciletest, simulator
package reconcile
