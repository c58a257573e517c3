package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/minio/minio-go/v7"

	"github.com/mesh-control/mesh/internal/data/s3bucket"
)

// s3Driver is Distribution's storage interface for an S3 bucket. It keeps no state, so registries can share a bucket.
// Distribution's own S3 driver requires the discontinued first version of the AWS SDK.
//
// A directory exists while there is an object below it. Listings never use a delimiter, because some servers keep
// reporting a directory after its last object is deleted.
type s3Driver struct {
	client         *minio.Client
	bucket, prefix string
	close          func()
}

func (*s3Driver) Name() string { return "s3" }

func (*s3Driver) RedirectURL(*http.Request, string) (string, error) { return "", nil }

func (d *s3Driver) key(name string) string { return strings.TrimPrefix(d.prefix+name, "/") }

// translate returns the error type that Distribution expects for a missing object.
func (d *s3Driver) translate(name string, err error) error {
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return d.notFound(name)
	}
	return err
}

func (d *s3Driver) notFound(name string) error {
	return driver.PathNotFoundError{Path: name, DriverName: d.Name()}
}

func (d *s3Driver) GetContent(ctx context.Context, name string) ([]byte, error) {
	object, err := d.Reader(ctx, name, 0)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

func (d *s3Driver) PutContent(ctx context.Context, name string, content []byte) error {
	return d.put(ctx, name, bytes.NewReader(content), int64(len(content)))
}

// put creates an object atomically.
func (d *s3Driver) put(ctx context.Context, name string, content io.Reader, size int64) error {
	_, err := d.client.PutObject(ctx, d.bucket, d.key(name), content, size, s3bucket.PutOptions())
	return err
}

func (d *s3Driver) Reader(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	if isUploadData(name) {
		return d.readUpload(ctx, name, offset)
	}
	var options minio.GetObjectOptions
	if offset > 0 {
		if err := options.SetRange(offset, 0); err != nil {
			return nil, err
		}
	}
	body, _, _, err := minio.Core{Client: d.client}.GetObject(ctx, d.bucket, d.key(name), options)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return http.NoBody, nil
	}
	return body, d.translate(name, err)
}

func (d *s3Driver) Stat(ctx context.Context, name string) (driver.FileInfo, error) {
	if isUploadData(name) {
		return d.statUpload(ctx, name)
	}
	object, err := d.client.StatObject(ctx, d.bucket, d.key(name), minio.StatObjectOptions{})
	if err == nil {
		return fileInfo(name, object), nil
	}
	if err = d.translate(name, err); !isPathNotFound(err) {
		return nil, err
	}
	for object := range d.client.ListObjectsIter(ctx, d.bucket, minio.ListObjectsOptions{Prefix: d.key(name) + "/", Recursive: true, MaxKeys: 1}) {
		return directoryInfo(name), object.Err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, err
}

func fileInfo(name string, object minio.ObjectInfo) driver.FileInfo {
	return driver.FileInfoInternal{FileInfoFields: driver.FileInfoFields{Path: name, Size: object.Size, ModTime: object.LastModified}}
}

func directoryInfo(name string) driver.FileInfo {
	return driver.FileInfoInternal{FileInfoFields: driver.FileInfoFields{Path: name, IsDir: true}}
}

// files returns the objects whose names start with prefix, in the order of a depth-first walk.
func (d *s3Driver) files(ctx context.Context, prefix string) ([]driver.FileInfo, error) {
	var files []driver.FileInfo
	for object := range d.client.ListObjectsIter(ctx, d.bucket, minio.ListObjectsOptions{Prefix: d.key(prefix), Recursive: true}) {
		if object.Err != nil {
			return nil, object.Err
		}
		if !strings.HasSuffix(object.Key, "/") {
			files = append(files, fileInfo(prefix+strings.TrimPrefix(object.Key, d.key(prefix)), object))
		}
	}
	slices.SortFunc(files, func(a, b driver.FileInfo) int {
		return strings.Compare(strings.ReplaceAll(a.Path(), "/", "\x00"), strings.ReplaceAll(b.Path(), "/", "\x00"))
	})
	return files, ctx.Err() // a cancelled listing ends without an error
}

func (d *s3Driver) List(ctx context.Context, dir string) ([]string, error) {
	var children []string
	err := d.Walk(ctx, dir, func(info driver.FileInfo) error {
		children = append(children, info.Path())
		return driver.ErrSkipDir
	})
	return children, err
}

// Walk visits each directory before its contents, using a single listing.
func (d *s3Driver) Walk(ctx context.Context, root string, visit driver.WalkFn, _ ...func(*driver.WalkOptions)) error {
	root = strings.TrimSuffix(root, "/")
	files, err := d.files(ctx, root+"/")
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return d.notFound(root)
	}
	entered := map[string]bool{root: true} // false for a skipped directory
	var enter func(info driver.FileInfo) error
	enter = func(info driver.FileInfo) error {
		parent := info.Path()[:strings.LastIndex(info.Path(), "/")]
		if _, seen := entered[parent]; !seen {
			if err := enter(directoryInfo(parent)); err != nil {
				return err
			}
		}
		err := driver.ErrSkipDir
		if entered[parent] {
			err = visit(info)
		}
		if info.IsDir() {
			entered[info.Path()] = err == nil
		}
		if errors.Is(err, driver.ErrSkipDir) {
			return nil
		}
		return err
	}
	for _, file := range files {
		if err := enter(file); errors.Is(err, driver.ErrFilledBuffer) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Move streams the content through the registry, because an upload's parts can be too small for a server-side copy.
func (d *s3Driver) Move(ctx context.Context, from, to string) error {
	info, err := d.Stat(ctx, from)
	if err != nil {
		return err
	}
	content, err := d.Reader(ctx, from, 0)
	if err != nil {
		return err
	}
	defer content.Close()
	if err := d.put(ctx, to, content, info.Size()); err != nil {
		return err
	}
	return d.Delete(ctx, from)
}

// Delete removes an object, or all objects in a directory.
func (d *s3Driver) Delete(ctx context.Context, name string) error {
	files, err := d.files(ctx, path.Clean(name)+"/")
	if err != nil {
		return err
	}
	if len(files) == 0 {
		if _, err := d.client.StatObject(ctx, d.bucket, d.key(name), minio.StatObjectOptions{}); err != nil {
			return d.translate(name, err)
		}
		return d.remove(ctx, name)
	}
	for _, file := range files {
		if err := d.remove(ctx, file.Path()); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes one object, if it exists.
func (d *s3Driver) remove(ctx context.Context, name string) error {
	return d.client.RemoveObject(ctx, d.bucket, d.key(name), minio.RemoveObjectOptions{})
}
