package git

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

// LFSUnavailable means that a Git LFS object cannot be downloaded, or is damaged. Only builds report it.
const LFSUnavailable Reason = "LFSUnavailable"

// The batch size and the number of concurrent downloads are those of the git-lfs client.
const (
	lfsBatchSize = 100
	lfsTransfers = 8
)

// LFSSource is the place that stores a repository's Git LFS objects.
type LFSSource struct {
	URL giturl.URL
	// Endpoint means that URL is the LFS server's own address, as lfs.url is, and not a repository's.
	Endpoint bool
	// Credential is sent only to URL's server.
	Credential *Credential
	Ref        string // full name of the ref being built, which some servers use for access control; may be empty
}

// DownloadLFS writes each object to a file in dir that is named by its OID. A file appears only after its size
// and hash are verified. The objects must be distinct, and the caller must limit their total size. After each
// batch, progress is called with the number of objects so far.
func (c *Client) DownloadLFS(ctx context.Context, source LFSSource, objects []LFSObject, dir string, progress func(done int)) error {
	done := 0
	for batch := range slices.Chunk(objects, lfsBatchSize) {
		if err := c.downloadLFSBatch(ctx, source, batch, dir); err != nil {
			address := source.URL.String()
			return Classify(ctx, address, source.Credential, c.classifyDiskError(address, err))
		}
		done += len(batch)
		progress(done)
	}
	return nil
}

func (c *Client) downloadLFSBatch(ctx context.Context, source LFSSource, objects []LFSObject, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if repository, local := source.URL.Local(); local {
		return copyLocalLFSObjects(repository, objects, dir)
	}
	var links map[string]lfsLink
	err := c.withIdleTimer(ctx, source.URL.String(), func(ctx context.Context, _ *idleTimer) (err error) {
		links, err = c.requestLFSLinks(ctx, source, objects)
		return err
	})
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lfsTransfers)
	for _, object := range objects {
		group.Go(func() error {
			return c.withIdleTimer(ctx, object.Path, func(ctx context.Context, timer *idleTimer) error {
				return c.downloadLFSObject(ctx, timer, source, links[object.OID], object, dir)
			})
		})
	}
	return group.Wait()
}

func (c *Client) downloadLFSObject(ctx context.Context, timer *idleTimer, source LFSSource, link lfsLink, object LFSObject, dir string) error {
	response, err := c.sendLFSRequest(ctx, source, http.MethodGet, link, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK { // the body is not quoted, because the link may lead to any server
		return Errorf(LFSUnavailable, "%s: download the Git LFS object from %s: status %d", object.Path, response.Request.URL.Host, response.StatusCode)
	}
	return storeLFSObject(timer.withIdleTimeout(response.Body), object, dir)
}

// copyLocalLFSObjects copies objects from the store of a bare repository or a work tree.
func copyLocalLFSObjects(repository string, objects []LFSObject, dir string) error {
	if info, err := os.Stat(filepath.Join(repository, ".git")); err == nil && info.IsDir() {
		repository = filepath.Join(repository, ".git")
	}
	for _, object := range objects {
		file, err := os.Open(filepath.Join(repository, "lfs", "objects", object.OID[:2], object.OID[2:4], object.OID))
		if err != nil {
			missing := Errorf(LFSUnavailable, "%s: read the Git LFS object: %v", object.Path, err)
			missing.Remedy = "run git lfs fetch in the repository"
			return missing
		}
		if err := errors.Join(storeLFSObject(file, object, dir), file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// storeLFSObject copies an object to its file in dir. It reads at most one byte more than the object's size.
func storeLFSObject(content io.Reader, object LFSObject, dir string) error {
	file, err := os.CreateTemp(dir, "partial-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	hash := sha256.New()
	size, err := io.Copy(io.MultiWriter(file, hash), io.LimitReader(content, object.Size+1))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	if size != object.Size || hex.EncodeToString(hash.Sum(nil)) != object.OID {
		return Errorf(LFSUnavailable, "%s: the Git LFS object does not match its pointer's size and hash", object.Path)
	}
	return os.Rename(file.Name(), filepath.Join(dir, object.OID))
}
