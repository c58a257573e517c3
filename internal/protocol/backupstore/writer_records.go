package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/mesh-control/mesh/internal/data/s3bucket"
	"github.com/mesh-control/mesh/internal/files"
)

// writersDirectory, in a target, has an empty file for each [Writer]. The name is the record, so one listing reads them all.
const writersDirectory = "writers"

// writersTimeout limits each access to that directory in a bucket.
const writersTimeout = time.Minute

// recordName matches NUMBER-EPOCH-MILLISECONDS-MESH, which every later release must read.
var recordName = regexp.MustCompile(`^(\d{1,9})-(\d{1,18})-(\d{1,18})-([a-z0-9]{1,63})$`)

func formatRecord(w Writer) string {
	return fmt.Sprintf("%d-%d-%d-%s", w.Number, w.Epoch, w.Since.UnixMilli(), w.Mesh)
}

// parseRecords skips other names, such as those of temporary files.
func parseRecords(names []string) (writers Writers) {
	for _, name := range names {
		fields := recordName.FindStringSubmatch(name)
		if fields == nil {
			continue
		}
		number, _ := strconv.Atoi(fields[1]) // the pattern admits only numbers that fit
		epoch, _ := strconv.ParseInt(fields[2], 10, 64)
		since, _ := strconv.ParseInt(fields[3], 10, 64)
		writers = append(writers, Writer{Number: number, Epoch: epoch, Since: time.UnixMilli(since).UTC(), Mesh: fields[4]})
	}
	return writers
}

func readWriters(ctx context.Context, target Target) (Writers, error) {
	list := listRecordObjects
	if IsDirectory(target.Location) {
		list = listRecordFiles
	}
	names, err := list(ctx, target)
	if err != nil {
		return nil, fmt.Errorf("list the writers of the backup target: %w", err)
	}
	return parseRecords(names), nil
}

func addWriter(ctx context.Context, target Target, writer Writer) error {
	name := formatRecord(writer)
	if !recordName.MatchString(name) {
		return fmt.Errorf("invalid writer %q of the backup target", name)
	}
	create := createRecordObject
	if IsDirectory(target.Location) {
		create = createRecordFile
	}
	if err := create(ctx, target, name); err != nil {
		return fmt.Errorf("record the writer of the backup target: %w", err)
	}
	return nil
}

func listRecordFiles(_ context.Context, target Target) (names []string, _ error) {
	entries, err := os.ReadDir(filepath.Join(target.Location, writersDirectory))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

func createRecordFile(_ context.Context, target Target, name string) error {
	dir := filepath.Join(target.Location, writersDirectory)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return files.Write(filepath.Join(dir, name), nil, 0o600, files.KeepOwner)
}

func listRecordObjects(ctx context.Context, target Target) (names []string, _ error) {
	bucket, err := openBucket(target, strings.TrimRight(target.Location, "/")+"/"+writersDirectory)
	if err != nil {
		return nil, err
	}
	defer bucket.Close()
	ctx, cancel := context.WithTimeout(ctx, writersTimeout)
	defer cancel()
	for object := range bucket.Client.ListObjectsIter(ctx, bucket.Name, minio.ListObjectsOptions{Prefix: bucket.Prefix + "/"}) {
		if object.Err != nil {
			return nil, object.Err
		}
		names = append(names, path.Base(object.Key))
	}
	return names, ctx.Err() // the iterator ends without an error if its context does
}

func createRecordObject(ctx context.Context, target Target, name string) error {
	bucket, err := openBucket(target, strings.TrimRight(target.Location, "/")+"/"+writersDirectory)
	if err != nil {
		return err
	}
	defer bucket.Close()
	ctx, cancel := context.WithTimeout(ctx, writersTimeout)
	defer cancel()
	_, err = bucket.Client.PutObject(ctx, bucket.Name, bucket.Prefix+"/"+name, strings.NewReader(""), 0, s3bucket.PutOptions())
	return err
}
