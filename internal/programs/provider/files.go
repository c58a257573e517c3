package provider

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
)

// Lock waits for an exclusive lock on a file or directory. It lasts until every process that has the result has closed it.
func Lock(name string) (*os.File, error) {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if errors.Is(err, syscall.EISDIR) {
		file, err = os.Open(name)
	}
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		file.Close()
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	return file, nil
}

// Rename renames a file or directory, and flushes the change to disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(files.SyncDirectory(filepath.Dir(from)), files.SyncDirectory(filepath.Dir(to)))
}

// WriteStream creates a file with the output of write. The file appears only when it is complete and on disk.
func WriteStream(name string, write func(io.Writer) error) error {
	file, err := os.OpenFile(name+".partial", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(write(file), file.Sync(), file.Close()); err != nil {
		return err
	}
	return Rename(file.Name(), name)
}

// AsUser returns the attributes of a process that runs as uid, without other groups, and is killed if its parent dies.
func AsUser(uid int) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}, Pdeathsig: syscall.SIGKILL}
}

// MissingDatabase returns the error of a restore into a database that the provider has not created.
func MissingDatabase(name string) error {
	return fmt.Errorf("database %s does not exist on this server; to create it, pass --provider MODULE@NODE", name)
}
