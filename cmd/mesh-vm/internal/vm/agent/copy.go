//go:build linux

package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

func copyFiles(c vm.Copy, stdio stream.Stdio) error {
	root, name, err := filecopy.OpenPath(c.Path)
	if err != nil {
		return err
	}
	defer root.Close()
	if c.Upload {
		return receiveFiles(c, root, name, stdio)
	}
	if top, _, _ := strings.Cut(path.Join(".", root.Name(), name), "/"); top == "." || top == "proc" || top == "sys" {
		return fmt.Errorf("%s includes the kernel's files; choose another directory, or read one with mesh exec", c.Path)
	}
	source, err := filecopy.List(root, name, path.Base(c.Path))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the guest has no %s", c.Path)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", c.Path, err)
	}
	for _, warning := range source.Warnings() {
		fmt.Fprintln(stdio.Stderr, "warning: "+warning)
	}
	return source.Send(stdio.Stdout, nil)
}

// receiveFiles gives the files the owner of their directory. It reports the restore point first, in case the stream breaks.
func receiveFiles(c vm.Copy, root *os.Root, name string, stdio stream.Stdio) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	info, err := dir.Stat()
	if err != nil {
		return err
	}
	owner, results := info.Sys().(*syscall.Stat_t), json.NewEncoder(stdio.Stdout)
	if err := results.Encode(filecopy.Result{RestorePoint: c.RestorePoint}); err != nil {
		return err
	}
	result, err := filecopy.Receive(stdio.Stdin, filecopy.Destination{
		Root: root, Path: name, Directory: strings.HasSuffix(c.Path, "/"), Overwrite: c.Overwrite, Owner: files.Owner{UID: int(owner.Uid), GID: int(owner.Gid)},
		CheckPath: func(name string) error { return checkNotOpenDatabase(root, name) },
	})
	if result.Files > 0 {
		result.RestorePoint = c.RestorePoint
	}
	return cmp.Or(err, os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd()))), results.Encode(result))
}

// checkNotOpenDatabase refuses a database, or its journal, that a process would keep writing to after it has been replaced.
func checkNotOpenDatabase(root *os.Root, name string) error {
	database := mountdata.WithoutJournalSuffix(name)
	if !mountdata.IsDatabase(root, database) {
		return nil
	}
	info, err := root.Stat(database)
	if err != nil {
		return err
	}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // fails only for an invalid pattern
	for _, descriptor := range descriptors {
		if open, _ := os.Stat(descriptor); os.SameFile(info, open) {
			return fmt.Errorf("the database %s is open as %s; first stop that process", database, descriptor)
		}
	}
	return nil
}
