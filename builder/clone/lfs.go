package clone

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/go-git/go-git/v5/plumbing/format/config"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

// lfsConfigFile is the file in which a repository can name another LFS server.
const lfsConfigFile = ".lfsconfig"

// lfsDir returns the directory of the downloaded objects.
func (c *Clone) lfsDir() string { return filepath.Join(c.request.Directory, "lfs") }

// lfsFiles replaces Git LFS pointers in one listing, and then downloads their objects in batches.
type lfsFiles struct {
	clone   *Clone
	missing map[*repository][]git.LFSObject
	sizes   map[string]int64 // of the missing objects, by OID
	total   int64            // sum of sizes
}

func (c *Clone) newLFSFiles() *lfsFiles {
	return &lfsFiles{clone: c, missing: map[*repository][]git.LFSObject{}, sizes: map[string]int64{}}
}

// archiveEntry converts a file or link to an archive entry. If the file is a pointer, the entry has the
// object's content, which can be opened after [lfsFiles.download].
func (f *lfsFiles) archiveEntry(node treeNode, name string) (archive.Entry, error) {
	entry, err := node.archiveEntry(name)
	if err != nil || entry.Kind == archive.Link || entry.Size > git.MaxLFSPointer {
		return entry, err
	}
	data, err := readEntry(entry)
	if err != nil {
		return entry, err
	}
	object, err := git.ParseLFSPointer(data)
	if err != nil {
		return entry, fault.Failed(ReasonLFS, "add the file again with git lfs, or commit the file itself", "%s: %w", name, err)
	}
	if object == nil {
		return entry, nil
	}
	object.Path = name
	stored := filepath.Join(f.clone.lfsDir(), object.OID)
	entry.Size, entry.Open = object.Size, func() (io.ReadCloser, error) { return os.Open(stored) }
	return entry, f.addIfMissing(node.repository, *object, stored)
}

func (f *lfsFiles) addIfMissing(r *repository, object git.LFSObject, stored string) error {
	size, known := f.sizes[object.OID]
	if info, err := os.Stat(stored); err == nil {
		size, known = info.Size(), true
	}
	switch limit := f.clone.request.Limit; {
	case known && size != object.Size:
		return fault.Failed(ReasonLFS, "add the file again with git lfs", "%s: another Git LFS pointer has the same hash but a different size", object.Path)
	case known:
		return nil
	case object.Size > limit-f.clone.fetched-f.total:
		return fault.Failed(ReasonTooLarge, "move large files out of the module's directory and its inputs",
			"%s: with this Git LFS object of %d bytes, the source exceeds the download limit of %d bytes", object.Path, object.Size, limit)
	}
	f.missing[r] = append(f.missing[r], object)
	f.sizes[object.OID] = object.Size
	f.total += object.Size
	return nil
}

// download fetches the objects of the pointers found so far.
func (f *lfsFiles) download() error {
	if len(f.missing) == 0 {
		return nil
	}
	c := f.clone
	client, err := git.New(git.Config{Dir: c.request.Directory, SkipCleanup: true, CheckConnection: c.checkConnection})
	if err != nil {
		return fmt.Errorf("create git client: %w", err)
	}
	defer client.Close()
	c.fetched += f.total
	c.logf("downloading %d Git LFS objects, %d bytes", len(f.sizes), f.total)
	before := 0
	for r, objects := range f.missing {
		source, err := c.lfsSource(r)
		if err != nil {
			return err
		}
		err = client.DownloadLFS(c.ctx, source, objects, c.lfsDir(), func(done int) {
			c.logf("downloaded %d of %d Git LFS objects", before+done, len(f.sizes))
		})
		if err != nil {
			return wrapGitError(err)
		}
		before += len(objects)
	}
	return nil
}

func (c *Clone) logf(format string, args ...any) {
	if c.request.Log != nil {
		c.request.Log.Printf(format, args...)
	}
}

// lfsSource returns the place that has a repository's objects. As for a submodule, a URL from the repository's
// files cannot be a local path, and gets the job's credential only if it is on the same server.
func (c *Clone) lfsSource(r *repository) (source git.LFSSource, err error) {
	if source.URL, err = giturl.Parse(r.address); err != nil {
		return source, err
	}
	if _, local := source.URL.Local(); local {
		return source, nil
	}
	configured, err := r.configuredLFSURL()
	if err != nil {
		return source, err
	}
	if configured != "" {
		name := path.Join(r.dir, lfsConfigFile)
		if source.URL, err = giturl.Parse(configured); err != nil {
			return source, fault.Failed(ReasonLFSUnavailable, "correct lfs.url", "%s: %w", name, err)
		}
		if _, local := source.URL.Local(); local {
			return source, fault.Failed(ReasonLFSUnavailable, "use an https:// or ssh:// URL",
				"%s: lfs.url is a path on the builder's machine, which a remote repository may not refer to", name)
		}
		source.Endpoint = true
	}
	source.Credential, source.Ref = c.credentialFor(source.URL), r.commit.Ref
	return source, nil
}

// configuredLFSURL returns lfs.url from the repository's .lfsconfig, or "".
func (r *repository) configuredLFSURL() (string, error) {
	data, err := r.readRootFile(lfsConfigFile)
	if err != nil {
		return "", err
	}
	settings := config.New()
	if config.NewDecoder(bytes.NewReader(data)).Decode(settings) != nil { // the parser's message could quote a password
		return "", fault.Failed(ReasonLFSUnavailable, "see git config --file "+lfsConfigFile+" --list",
			"%s is not a valid git configuration file", path.Join(r.dir, lfsConfigFile))
	}
	return settings.Section("lfs").Option("url"), nil
}
