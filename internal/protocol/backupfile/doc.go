// Package backupfile reads and writes backup files. A backup is a stream of named entries, encrypted
// to a recovery key. Writing one requires only the public key.
//
// The format is tar, compressed with zstd and encrypted with age, so standard tools can read it:
//
//	age -d -i recovery.key mesh.backup | zstd -d | tar t
//
// age authenticates each 64 KiB chunk and marks the last one, so truncation and corruption are
// detected. Call [Verify] before trusting any of the content. The plaintext is padded to whole
// chunks, which distinguishes a truncated file from one whose last chunk is damaged.
//
// The package does not depend on the database or the registry, because the CLI also uses it.
package backupfile
