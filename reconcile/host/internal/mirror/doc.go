// Package mirror copies a tree of files that is in use, so that its writers need to be paused only for a last, short pass.
//
// Each pass lists the tree, and updates a flat directory that has one copy for each inode. Renames and hard links therefore
// cost nothing. The copy gets its names, owners and modes only after the last pass, when the writers run again.
//
// A pass skips a file only if its change time proves that the copy is current. That time proves nothing in two cases:
//
//   - It is recent. Another write can have the same timestamp, or may still be in progress.
//   - A process has mapped the file for writing. The kernel updates the time only at the first write to a clean page.
//
// Such files are cloned again, or compared block by block on a file system without reflinks.
//
// The tree belongs to an application, which can replace any entry with a symbolic link at any time. Entries are therefore
// opened relative to their directory, and no link is followed.
package mirror
