// Package provider is the common part of the programs mesh-redis and mesh-mysql. Each is the main process of its module's only
// container: it supervises the server, applies the grants, and is also the tool that the host runs for backups and restores.
//
// The provider's file state.json records which module owns each database, and which logins it has created. It is beside the
// server's data, so both are copied or lost together. A record is written before its database or login is created.
//
// # Names
//
// The modules are called mesh-redis and mesh-mysql, and use unusual ports. A module's name is unique in a mesh, and the catalogue of
// an earlier release reads these modules during an upgrade, so the names redis and mysql would conflict with users' modules.
package provider
