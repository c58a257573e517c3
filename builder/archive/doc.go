// Package archive writes deterministic tar archives and safely unpacks untrusted ones.
//
// # Packing
//
// The format is fixed, and golden digests in the tests keep it stable across releases. Archives use PAX
// headers. Entries are sorted bytewise by name; a directory's name ends in a slash, so it precedes its
// contents. Every parent directory has an entry with mode 0755, and files have mode 0644 or 0755. Symbolic
// links are stored verbatim and must point inside the archive. Owners are zero, as are times except with [PackDated]. There are no
// devices or extended attributes, and a hard link becomes a separate file. Archives are not compressed,
// because compressor output changes between releases.
//
// The input is a list of [Entry] values instead of a directory. Callers create it from git objects, so the
// umask, file system and checkout filters cannot affect the output.
//
// # Unpacking
//
// [Unpack] reads the archive once and writes only under one empty directory. It creates symbolic links last,
// so nothing can be written through them. It rejects absolute names, "..", links that escape (also through
// other links), devices, setuid and sticky bits, hard links, duplicates, names that differ only in case, and
// archives that exceed their declared size. After an error, the caller must remove the partial tree.
//
// The host imports this package, so it must not depend on git or registry code.
package archive
