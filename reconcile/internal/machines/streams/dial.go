package streams

import (
	"context"
	"encoding/json"
	"fmt"
	"net"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Dial opens a stream for a client in this process, by calling the API method at path. The connection behaves like the
// CLI's upgraded one, and outlives ctx. authenticate identifies the operator, now and for as long as the stream is open.
func (t *Streams) Dial(
	ctx context.Context, host *extension.Host, path string, in any, authenticate func(context.Context) (extension.Caller, error),
) (net.Conn, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode request for %s: %w", path, err)
	}
	caller, err := authenticate(ctx)
	if err != nil {
		return nil, err
	}
	s, err := t.authorize(ctx, host, caller, path, body, authenticate)
	if err != nil {
		return nil, err
	}
	client, relayed := net.Pipe()
	go func() {
		defer t.finish(s)
		t.relay(ctx, host, s, relayed)
	}()
	return client, nil
}
