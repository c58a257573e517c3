// Package git is the git client of the catalogue and the builder. A [Client] resolves a ref on a
// remote and fetches that one commit.
//
// It never checks out files or runs the git executable. A pack is unpacked into memory as it
// arrives. If its objects exceed [Config.MemoryBytes] it is indexed on disk instead, in a directory
// that [Commit.Close] removes. Packs larger than [Config.MaxBytes] are rejected. Local repositories
// are read in place. The machine's git and ssh configuration, hooks, filters, credential helpers,
// known hosts and agents are all ignored.
//
// HTTP, HTTPS and local repositories use go-git. SSH uses golang.org/x/crypto/ssh directly, because
// go-git reads ~/.ssh/config and connects without a context, so a silent server would block it
// forever. The server's host key must be pinned in the credential; there is no trust on first use.
//
// A ref is a branch, a tag (resolved to its commit) or a 40-digit commit hash. A commit that no ref
// points to has no name to record, and not every server allows fetching it directly. In that case
// all branches and tags are fetched in full, and the first that contains the commit names it.
//
// [Client.DownloadLFS] fetches the files that Git LFS pointers stand for.
//
// Every failure is an [*Error] classified by a [Reason]. Messages may quote the remote, so they are
// truncated and stripped of unprintable characters and credentials.
package git
