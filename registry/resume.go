package registry

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/mesh-control/mesh/internal/network/failover"
)

// maxResumes limits how often one download moves to another connection.
const maxResumes = 3

// resumingTransport continues a download when its registry fails, so that the failure does not reach a container engine
// or fail a deploy. A new connection goes to a registry that responds.
type resumingTransport struct {
	*http.Transport
	cursor *failover.Cursor
}

func (t resumingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.Transport.RoundTrip(r)
	if (r.Method != http.MethodGet && r.Method != http.MethodHead) || (r.Body != nil && r.Body != http.NoBody) {
		return response, err
	}
	if err != nil && r.Context().Err() == nil {
		response, err = t.roundTripOnNewConnection(r)
	} else if err == nil && response.StatusCode >= http.StatusInternalServerError { // this registry may be cut off from S3
		_, _ = io.CopyN(io.Discard, response.Body, 64<<10) // makes the connection idle
		response.Body.Close()
		t.cursor.Advance()
		response, err = t.roundTripOnNewConnection(r)
	}
	// A blob is named by its digest, so every registry sends the same bytes.
	if err == nil && r.Method == http.MethodGet && response.StatusCode == http.StatusOK && strings.Contains(r.URL.Path, "/blobs/sha256:") {
		response.Body = &resumingBody{ReadCloser: response.Body, transport: t, request: r}
	}
	return response, err
}

func (t resumingTransport) roundTripOnNewConnection(r *http.Request) (*http.Response, error) {
	t.CloseIdleConnections() // they lead to the same registry
	return t.Transport.RoundTrip(r)
}

type resumingBody struct {
	io.ReadCloser
	transport resumingTransport
	request   *http.Request
	offset    int64
	resumes   int
}

func (b *resumingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.offset += int64(n)
	if err == nil || errors.Is(err, io.EOF) || b.request.Context().Err() != nil || b.resumes == maxResumes {
		return n, err
	}
	b.resumes++
	rest := b.request.Clone(b.request.Context())
	rest.Header.Set("Range", fmt.Sprintf("bytes=%d-", b.offset))
	response, resumeErr := b.transport.roundTripOnNewConnection(rest)
	if resumeErr != nil {
		return n, err
	}
	if response.StatusCode != http.StatusPartialContent {
		response.Body.Close()
		return n, err
	}
	b.Close()
	b.ReadCloser = response.Body
	return n, nil
}
