package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// CopyRequest has either a target or a sandbox.
type CopyRequest struct {
	api.TunnelCopyIn
	Sandbox string
}

// OpenCopy opens the stream of a file copy to or from a container or sandbox.
func OpenCopy(ctx context.Context, a *cli.App, client *apiclient.Client, in CopyRequest) (*stream.Session, error) {
	if in.Sandbox != "" {
		return OpenStream(ctx, a, client, api.TunnelSandbox, api.TunnelSandboxIn{
			ID: in.Sandbox, Within: in.Within, Path: in.Path, Upload: in.Upload, Overwrite: in.Overwrite,
		})
	}
	conn, err := client.Upgrade(ctx, api.TunnelCopy.Path(), in.TunnelCopyIn)
	if err != nil {
		return nil, err
	}
	return stream.Open(ctx, conn, func(note string) { fmt.Fprintln(a.Stderr, "waiting for "+note) })
}

// SendFiles uploads source to a container or sandbox.
func SendFiles(ctx context.Context, a *cli.App, client *apiclient.Client, in CopyRequest, source *filecopy.Source) (result filecopy.Result, _ error) {
	for _, warning := range source.Warnings() {
		fmt.Fprintln(a.Stderr, "warning: "+warning)
	}
	session, err := OpenCopy(ctx, a, client, in)
	if err != nil {
		return result, err
	}
	defer session.Close()
	reader, writer := io.Pipe()
	sent := make(chan error, 1)
	go func() {
		err := source.Send(writer, CopyProgress(a))
		writer.CloseWithError(err)
		sent <- err
	}()
	var results HeadBuffer
	_, err = session.Exec(ctx, stream.Size{}, reader, &results, io.Discard)
	reader.Close()
	if cause := <-sent; cause != nil && !errors.Is(cause, io.ErrClosedPipe) { // the receiver knows only that the stream has ended
		err = cause
	}
	for line := range bytes.Lines(results) {
		result = filecopy.Result{}
		err = cmp.Or(err, json.Unmarshal(line, &result))
	}
	return result, err
}

// CopyProgress returns a callback that periodically prints the progress of a copy.
func CopyProgress(a *cli.App) filecopy.Progress {
	printed := time.Now()
	return func(done, total int64) {
		if time.Since(printed) >= cli.ProgressInterval {
			printed = time.Now()
			fmt.Fprintf(a.Stderr, "  %s of %s\n", cli.FormatBytes(done), cli.FormatBytes(total))
		}
	}
}
