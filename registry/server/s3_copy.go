package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/schema"
)

// copyThreads is the number of files that [CopyToS3] uploads at once.
const copyThreads = 4

// CopyToS3 copies a registry's storage directory to a bucket, and calls progress, if not nil, with the totals after each
// file. It skips files that the bucket already has, so it can be repeated after an interruption, or to catch up with a
// registry that is still running. It deletes nothing.
func CopyToS3(ctx context.Context, dir string, credential schema.Credential, progress func(files int, bytes int64)) error {
	if _, err := os.Stat(dir + storageRoot); err != nil {
		return fmt.Errorf("%s is not a registry's storage directory: %w", dir, err)
	}
	// Links are listed first and copied last, so that none arrives without its blob.
	links, err := listStoredFiles(dir, repositoriesRoot)
	if err != nil {
		return err
	}
	blobs, err := listStoredFiles(dir, blobsRoot)
	if err != nil {
		return err
	}
	bucket, err := openS3(ctx, credential)
	if err != nil {
		return err
	}
	defer bucket.close()
	objects, err := bucket.files(ctx, storageRoot)
	if err != nil {
		return fmt.Errorf("list S3 bucket %s: %w", bucket.bucket, err)
	}
	c := &s3Copy{dir: dir, bucket: bucket, existing: map[string]driver.FileInfo{}, progress: progress}
	for _, object := range objects {
		c.existing[object.Path()] = object
	}
	if err := c.copyAll(ctx, blobs); err != nil {
		return err
	}
	return c.copyAll(ctx, links)
}

// listStoredFiles returns the storage paths of the files below root, without unfinished uploads.
func listStoredFiles(dir, root string) (names []string, err error) {
	err = fs.WalkDir(os.DirFS(dir), strings.Trim(root, "/"), func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fmt.Errorf("list registry storage directory %s: %w", dir, err)
		case entry.Name() == "_uploads":
			return fs.SkipDir
		case entry.Type().IsRegular():
			names = append(names, "/"+name)
		}
		return nil
	})
	return names, err
}

type s3Copy struct {
	dir      string
	bucket   *s3Driver
	existing map[string]driver.FileInfo
	progress func(files int, bytes int64)

	mu    sync.Mutex
	files int
	bytes int64
}

func (c *s3Copy) copyAll(ctx context.Context, names []string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(copyThreads)
	for _, name := range names {
		group.Go(func() error {
			if err := c.copyFile(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) { // the registry may have deleted it
				return fmt.Errorf("copy %s to S3: %w; run the command again to resume", c.dir+name, err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (c *s3Copy) copyFile(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	file, err := os.Open(c.dir + name)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	// Only a tag's current link can change. A newer one in the bucket was written by a registry that uses the bucket.
	if object := c.existing[name]; object != nil && (!strings.HasSuffix(name, "/current/link") || info.ModTime().Before(object.ModTime())) {
		return nil
	}
	if err := c.bucket.put(ctx, name, file, info.Size()); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files, c.bytes = c.files+1, c.bytes+info.Size(); c.progress != nil {
		c.progress(c.files, c.bytes)
	}
	return nil
}
