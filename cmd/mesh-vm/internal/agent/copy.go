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
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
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
	for _, warning := range source.Warnings(false) {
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
	})
	if result.Files > 0 {
		result.RestorePoint = c.RestorePoint
	}
	return cmp.Or(err, os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd()))), results.Encode(result))
}
