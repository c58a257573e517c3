// Package commands groups the CLI's commands, with a package for each group of mesh help all. It has no code of its own.
//
//   - loop takes a commit to the nodes: repo, behind, build, plan and push, and their short forms launch and deploy.
//   - inspect shows the state of a mesh, as with status, why, logs and top.
//   - change changes or enters one module, as with scale, config, rollback and exec.
//   - data has backups, databases, volumes and files.
//   - modules creates, checks and lists modules and their environments.
//   - fleet decides what runs on which nodes, as with apply, assign, place and rollout.
//   - machines sets up and manages servers, nodes, virtual machines and their network.
//   - access has operators, roles, sessions, tenants and quotas.
//   - services has the mesh's builders, certificates, registry, webhooks and API.
package commands
