package appdata

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
)

// A restore point stores a dump as a plain file, so that the point of a database needs no restic. The
// part's snapshot is the file's name and its CRC-32.
var dumpSnapshot = regexp.MustCompile(`^(dump-[0-9]+):([0-9a-f]{8})$`)

const dumpBufferSize = 4 << 20

// eagerFile starts to write back after each write, which leaves little for the final sync.
type eagerFile struct{ file *os.File }

func (f eagerFile) Write(data []byte) (int, error) {
	n, err := f.file.Write(data)
	_ = unix.SyncFileRange(int(f.file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint
	return n, err
}

func (t *task) dumpDirectory() string {
	if t.Point == "" {
		return t.stagedDumpsDirectory()
	}
	return t.pointDirectory(t.backupOwner(), t.Point)
}

func (t *task) saveDumpFile(ctx context.Context, part api.BackupPart, write func(context.Context, io.Writer) error) (api.BackupPart, error) {
	dir := t.dumpDirectory()
	file, err := os.CreateTemp(dir, "dump-")
	if err != nil {
		return part, err
	}
	sum := crc32.NewIEEE()
	buffered := bufio.NewWriterSize(io.MultiWriter(eagerFile{file}, sum), dumpBufferSize)
	if err := write(ctx, buffered); err != nil {
		return part, errors.Join(err, file.Close())
	}
	if err := errors.Join(buffered.Flush(), file.Sync(), file.Close(), files.SyncDirectory(dir), files.SyncDirectory(filepath.Dir(dir))); err != nil {
		return part, err
	}
	info, err := os.Stat(file.Name())
	if err != nil {
		return part, err
	}
	part.Snapshot, part.Bytes = fmt.Sprintf("%s:%08x", info.Name(), sum.Sum32()), info.Size()
	return part, nil
}

// copyDump writes a saved dump to w.
func (t *task) copyDump(ctx context.Context, part api.BackupPart, w io.Writer) error {
	w = io.MultiWriter(w, &t.dumpRead)
	match := dumpSnapshot.FindStringSubmatch(part.Snapshot)
	if match == nil {
		return t.store.Dump(ctx, part.Snapshot, backupstore.StreamName(part.Kind), w)
	}
	file, err := os.Open(filepath.Join(t.dumpDirectory(), match[1]))
	if err != nil {
		return err
	}
	defer file.Close()
	sum := crc32.NewIEEE()
	if _, err := io.Copy(io.MultiWriter(w, sum), file); err != nil {
		return err
	}
	if fmt.Sprintf("%08x", sum.Sum32()) != match[2] {
		return fmt.Errorf("%s is damaged; choose another backup from mesh backup ls %s", file.Name(), t.Module)
	}
	return nil
}

// isMissing reports whether the server confirms that it lacks the database, as it does for a module that was never deployed.
func (d databaseCopier) isMissing(ctx context.Context) bool {
	count, err := d.psql(ctx, "postgres", `SELECT count(*) FROM pg_database WHERE datname = :'live';`)
	return err == nil && count == "0"
}
