package services

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/imagefile"
	"github.com/mesh-control/mesh/internal/bytemeter"
	"github.com/mesh-control/mesh/internal/machines/diskimage"
)

// packIfDisk returns the path of a container image. If name is a raw or qcow2 disk, that is a temporary directory, which the
// caller must remove. Otherwise it is name.
func packIfDisk(ctx context.Context, a *cli.App, name string) (string, error) {
	info, err := os.Stat(name)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return name, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	format, err := diskimage.Format(file)
	if err != nil {
		return "", fmt.Errorf("cannot use %s as a disk: %w; create a standalone image with qemu-img convert -O qcow2 OLD NEW", name, err)
	}
	if format == "" {
		return name, nil
	}
	dir, err := os.MkdirTemp("", "mesh-disk-")
	if err != nil {
		return "", err
	}
	defer context.AfterFunc(ctx, func() { file.Close() })()
	fmt.Fprintf(a.Stderr, "  compressing the %s disk, %s\n", format, cli.FormatBytes(info.Size()))
	content := io.TeeReader(file, bytemeter.New(cli.ProgressInterval, func(n int64) { printBytesSoFar(a, n) }))
	if err = imagefile.PackDisk(dir, content, format, info.Size()); errors.Is(err, syscall.ENOSPC) {
		err = fmt.Errorf("%w; set TMPDIR to a directory with more space", err)
	}
	if err != nil {
		return "", errors.Join(ctx.Err(), err, os.RemoveAll(dir))
	}
	return dir, nil
}

func printBytesSoFar(a *cli.App, n int64) {
	fmt.Fprintf(a.Stderr, "    %s so far\n", cli.FormatBytes(n))
}
