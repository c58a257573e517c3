// Package git is the git client of the catalogue and the builder. A [Client] resolves a ref on a
// remote and fetches that one commit.
//
// It never checks out files or runs the git executable. A pack is unpacked as it arrives, into memory and a directory
// that [Commit.Close] removes. Packs larger than [Config.MaxBytes] are rejected. Local repositories are read in
// place. The machine's git and ssh configuration, hooks, filters, credential helpers, known hosts and agents are all
// ignored.
//
// HTTP, HTTPS and local repositories use go-git. SSH uses golang.org/x/crypto/ssh directly, because
// go-git reads ~/.ssh/config and connects without a context, so a silent server would block it
// forever. The server's host key must be pinned in the credential; there is no trust on first use.
//
// A ref is a branch, a tag (resolved to its commit), a pattern of tags or a 40-digit commit hash. A commit that no ref
// points to has no name to record, and not every server allows fetching it directly. In that case
// all branches and tags are fetched in full, and the first that contains the commit names it.
//
// [Client.DownloadLFS] fetches the files that Git LFS pointers stand for.
//
// Every failure is an [*Error] classified by a [Reason]. Messages may quote the remote, so they are
// truncated and stripped of unprintable characters and credentials.
//
// # Reading packs
//
// go-git supplies the protocol and object model, but this package has its own pack reader and index, because go-git's
// parser:
//
//   - stores an object before the caller can reject its size, and a few bytes of a malicious pack can expand to
//     gigabytes. Its LazyWriter hook uses a type that other packages cannot name;
//   - hashes each object twice and the pack once more, and collision-detecting SHA-1 is slow;
//   - buffers its input byte by byte, and builds delta results in a growing buffer of up to twice their size.
//
// This reader hashes each object once, with the same collision-detecting hasher. It skips the pack's trailing
// checksum: objects are looked up by hash, so a corrupt one is reported as missing.
//
// Files of 256 KiB or more are unpacked straight to disk. They are few but often make up half of a repository, so
// most packs are read once in little memory. The pack is indexed on disk only if the small files exceed
// [Config.MemoryBytes], or the large ones exceed 16 times that budget. Deltas are resolved outwards from each base,
// leaves first, so ordinary packs retain almost no bases.
//
// The limits are:
//
//	pack size                       4 GiB
//	files unpacked beside the pack  1.5 GiB for a build, 512 MiB for the catalogue
//	delta bases in memory           512 MiB
//
// # Git LFS
//
// Objects come from the batch API at URL.git/info/lfs, the one that git-lfs-authenticate names over SSH, or lfs.url in
// .lfsconfig. Their size and SHA-256 are checked, and none is cached.
//
// The credential goes only to the repository's own scheme, host and port, and a link from HTTPS to HTTP is refused.
//
// The packages below it link less: giturl and gitref interpret URLs and refs, and worktree and upload turn a directory into a commit.
package git
