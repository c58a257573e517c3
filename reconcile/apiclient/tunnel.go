package apiclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"

	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// Upgrade calls a method that opens a stream, such as [api.TunnelExec], and returns the connection, which outlives ctx.
// It retries like [Client.Post].
func (c *Client) Upgrade(ctx context.Context, path string, in any) (net.Conn, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode request for %s: %w", path, err)
	}
	var conn net.Conn
	call := call{path: path, body: body}
	err = c.retry(ctx, call, func(ctx context.Context) error {
		response, err := c.send(ctx, call, func(request *http.Request) (response *http.Response, err error) {
			conn, response, err = stream.Dial(c.http.Transport.(*http.Transport), request)
			return response, err
		})
		if err != nil || conn != nil {
			return err
		}
		defer response.Body.Close()
		return readProblem(response)
	})
	return conn, err
}
