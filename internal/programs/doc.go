// Package programs groups the programs that run in Mesh's shipped modules. Each has a main package in cmd, and a module.json in
// modules.
//
// Packages postgres, postgrescluster, mysql and redis provide databases, with their common code in provider.
package programs
