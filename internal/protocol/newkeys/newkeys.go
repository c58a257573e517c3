// Package newkeys holds what the CLI, the installer, the controller and the hosts share about replacing a mesh's keys.
package newkeys

// BackupKey is the part of a recovery key that a mesh stores. It cannot decrypt a backup of the mesh.
type BackupKey struct {
	Recipient string `json:"recipient"` // the public key
	Secret    string `json:"secret"`    // determines the passwords of the target's repositories
}
