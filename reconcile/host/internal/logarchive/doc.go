// Package logarchive stores the output of a node's containers beyond their removal, and searches it.
//
// The host copies each container's new lines from the engine every few seconds, so that little is left to copy when a
// deploy removes the container. A search reads the stored lines, and asks the engine for the rest. It writes nothing,
// and so works on a full disk.
//
// Lines are redacted before they are stored, because the host does not retain every secret that has been replaced.
//
// # Files
//
//	MODULE/CONTAINER.json   the container's index: its segments, and the position in the engine's log
//	MODULE/CONTAINER.N      a segment of about 1 MiB; a line is 19 digits of Unix nanoseconds, a space and the text
//	MODULE/dropped          by resource, the time of the newest line that a limit has deleted
//
// Only the bytes that the index lists are valid. After a crash, the next copy overwrites the others. Segments are not
// compressed, because decompression would take several times as long as the search.
//
// The limits apply to each module by itself, and delete its oldest segments first. A search reports every period in
// which lines are missing.
package logarchive
