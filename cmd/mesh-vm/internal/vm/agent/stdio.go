//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// processFiles holds a command's pipes, or its terminal.
type processFiles struct {
	input     *os.File
	outputs   []*os.File // standard output and, without a terminal, standard error
	childEnds []*os.File
}

func (p processFiles) close() { closeFiles(slices.Concat([]*os.File{p.input}, p.outputs, p.childEnds)) }

func closeFiles(files []*os.File) {
	for _, file := range files {
		file.Close()
	}
}

// attach creates a command's standard files. The caller must close them, even after an error.
func attach(cmd *exec.Cmd, terminal string, size stream.Size) (processFiles, error) {
	if terminal != "" {
		master, child, err := openTerminal(size)
		if err != nil {
			return processFiles{}, err
		}
		cmd.Stdin, cmd.Stdout, cmd.Stderr = child, child, child
		cmd.Env, cmd.SysProcAttr.Setctty = append(cmd.Env, "TERM="+terminal), true
		return processFiles{master, []*os.File{master}, []*os.File{child}}, nil
	}
	childIn, stdin, inErr := os.Pipe()
	stdout, childOut, outErr := os.Pipe()
	stderr, childErr, err := os.Pipe()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = childIn, childOut, childErr
	return processFiles{stdin, []*os.File{stdout, stderr}, []*os.File{childIn, childOut, childErr}}, cmp.Or(inErr, outErr, err)
}

// openTerminal leaves the master non-blocking, which its deadline requires.
func openTerminal(size stream.Size) (master, child *os.File, err error) {
	if master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	var number uint32
	err = withDescriptor(master, func(fd int) (err error) {
		number, err = unix.IoctlGetUint32(fd, unix.TIOCGPTN)
		return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	})
	if err != nil {
		return master, nil, fmt.Errorf("create a terminal: %w", err)
	}
	child, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	return master, child, errors.Join(err, setSize(master, size))
}

func setSize(master *os.File, size stream.Size) error {
	return withDescriptor(master, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Columns})
	})
}

func followSize(ctx context.Context, master *os.File, resized <-chan stream.Size) {
	for {
		select {
		case size := <-resized:
			_ = setSize(master, size) // fails only if the command has ended
		case <-ctx.Done():
			return
		}
	}
}

// withDescriptor replaces [os.File.Fd], which would make the file blocking.
func withDescriptor(file *os.File, use func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = use(int(fd)) }); closed != nil {
		return closed
	}
	return err
}
