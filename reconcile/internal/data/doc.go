// Package data groups the controller's code that keeps modules' data safe. It has no code of its own.
//
//   - appbackup backs data up, and restores and moves it. Other extensions ask for a restore point through restorepoint.
//   - moduledata records where data is, and datagate tells a host that has booted whether its copy is current.
//   - workerpaths decides which containers share a kept path.
//   - dbcluster is the controller's side of the replicated PostgreSQL.
package data
