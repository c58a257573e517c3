package data

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
)

// scratchCloseTimeout limits the wait for a node to delete its copy. It does so even if the client leaves.
const scratchCloseTimeout = 10 * time.Second

// openScratch has a node load a backup, and reads the login for that copy. The copy lasts until remove is called.
func openScratch(parent context.Context, a *cli.App, session *stream.Session, login *api.DatabaseLogin) (remove func(), _ error) {
	// Once the copy is loaded, Ctrl-C is meant for the database's client.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	defer context.AfterFunc(parent, func() { cancel(context.Cause(parent)) })()
	input, keepOpen := io.Pipe()
	output, writer := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err := session.Exec(ctx, stream.Size{}, input, writer, a.Stderr)
		writer.CloseWithError(cmp.Or(err, errors.New("the node has sent no login")))
	}()
	remove = func() {
		defer cancel(nil)
		defer time.AfterFunc(scratchCloseTimeout, func() { cancel(nil) }).Stop()
		keepOpen.Close()
		output.Close()
		<-ended
	}
	line, err := bufio.NewReader(output).ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, login)
	}
	if err != nil {
		remove()
		return nil, workload.StreamError(err)
	}
	return remove, nil
}
