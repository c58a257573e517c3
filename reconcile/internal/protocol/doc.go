// Package protocol groups what the controller and the host must agree on, beyond the public package command. A host links no other group.
//
//   - admission and portaccess tell a host which machines may reach its ports.
//   - datagate tells a host that has booted whether its data is current, and nodescan asks it for data outside volumes.
//   - copies and workerpaths define the copies of a container, and the paths that they share.
//   - backupindex converts a backup's parts for the target, and dbcluster names the parts of postgres-cluster.
package protocol
