//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/machines/cloudinit"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

// MaxReport limits the report of a failure of cloud-init, in bytes.
const MaxReport = 8 << 10

// reportLines leaves room for other lines in the end of the log that a failed deploy prints.
const reportLines = 10

// Files in the guest.
const (
	resultFile = "/run/cloud-init/result.json" // written when cloud-init has finished
	outputFile = "/var/log/cloud-init-output.log"
	// unfinishedFile makes the boot hook apply the user data again.
	unfinishedFile = "/var/lib/cloud/instance/mesh-unfinished"
	// repeatedFile marks a rollback to user data that has succeeded before. A command that cannot run twice must not fail it.
	repeatedFile = "/run/mesh-agent/repeated"
)

// AwaitCloudInit waits until cloud-init has finished in the guest behind the socket of a [Link]. A report without a failure is a warning.
func AwaitCloudInit(ctx context.Context, socket string) (failed bool, report string, _ error) {
	output, input := io.Pipe()
	defer output.Close()
	errFailed := errors.New("cloud-init failed")
	go func() {
		code, err := Call(ctx, socket, vm.Request{CloudInit: true}, nil, input, input)
		if code != 0 {
			err = errFailed
		}
		input.CloseWithError(err)
	}()
	text, err := io.ReadAll(io.LimitReader(output, MaxReport))
	if errors.Is(err, errFailed) || len(text) == MaxReport {
		return true, strings.ToValidUTF8(string(text), ""), nil
	}
	return false, strings.ToValidUTF8(string(text), ""), err
}

// reportCloudInit waits for cloud-init. If that has failed, it prints the errors and the last output, and returns 1.
func (a Agent) reportCloudInit(ctx context.Context, stdio stream.Stdio) (int, error) {
	var result cloudinit.Result
	for files.ReadJSON(filepath.Join(a.Root, resultFile), &result) != nil {
		if !backoff.Sleep(ctx, 250*time.Millisecond) {
			return 0, ctx.Err()
		}
	}
	if len(result.V1.Errors) == 0 {
		return 0, a.markFinished()
	}
	for _, line := range append(lastLines(result.V1.Errors, 3), lastLines(a.readOutput(), reportLines)...) {
		fmt.Fprintf(stdio.Stdout, "%s\n", line)
	}
	if _, err := os.Stat(filepath.Join(a.Root, repeatedFile)); err == nil {
		return 0, nil
	}
	return 1, nil
}

// markFinished first flushes what cloud-init has written, so that a power failure cannot lose it.
func (a Agent) markFinished() error {
	name := filepath.Join(a.Root, unfinishedFile)
	marker, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer marker.Close()
	return errors.Join(withDescriptor(marker, unix.Syncfs), os.Remove(name), withDescriptor(marker, unix.Syncfs))
}

// readOutput returns the last lines that the user data's commands have printed during this boot.
func (a Agent) readOutput() []string {
	const maxBytes = 64 << 10
	file, err := os.Open(filepath.Join(a.Root, outputFile))
	if err != nil {
		return nil // the image sends the output elsewhere
	}
	defer file.Close()
	_, _ = file.Seek(-maxBytes, io.SeekEnd) // fails if the file is shorter
	text, _ := io.ReadAll(io.LimitReader(file, maxBytes))
	return cloudinit.CommandOutput(string(text))
}

// lastLines returns up to count lines that fit in half a report. It never cuts one, because the host redacts only complete secrets.
func lastLines(lines []string, count int) []string {
	lines = lines[max(0, len(lines)-count):]
	for len(strings.Join(lines, "\n")) >= MaxReport/2-1 {
		lines = lines[1:]
	}
	return lines
}
