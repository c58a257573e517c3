package provider

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http/httputil"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
)

// ScratchOpener is the [Tool] of a provider that supports [databasetool.Open].
type ScratchOpener interface {
	// Open loads a dump into a temporary server, calls use, and deletes the server.
	Open(ctx context.Context, r Restore, dump io.Reader, use func(databasetool.Scratch) error) error
}

// serveScratch ties a temporary server to the tool's input, which also ends if the host dies.
func serveScratch(ctx context.Context, opener ScratchOpener, r Restore, stdin io.Reader, stdout io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dump, writer := io.Pipe()
	defer dump.Close()
	go func() {
		defer cancel()
		input := bufio.NewReader(stdin)
		_, err := io.Copy(writer, httputil.NewChunkedReader(input))
		writer.CloseWithError(err)
		_, _ = io.Copy(io.Discard, input) // only its end matters
	}()
	return opener.Open(ctx, r, dump, func(login databasetool.Scratch) error {
		if err := json.NewEncoder(stdout).Encode(login); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	})
}
