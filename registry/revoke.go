package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/mesh-control/mesh/internal/protocol/revocation"
)

// SetRevocations tells Mesh's embedded registry how often the tokens of each holder have been revoked.
func (c *Client) SetRevocations(ctx context.Context, counts map[string]int) error {
	text, _ := json.Marshal(counts) // cannot fail for this type
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodPut, path: revocation.Path, size: int64(len(text)), want: []int{http.StatusOK},
		body: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil },
	})
	if err != nil {
		return fmt.Errorf("send the revoked tokens: %w", err)
	}
	return response.Body.Close()
}
