package testenv

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
)

// PostOnce returns a POST that a transport writes to at most one connection, so that no retry hides a server's failure.
//
// A request without GetBody is not enough. If a GOAWAY arrives after Go's HTTP/2 client has chosen a connection, and before it has
// opened the stream, the client closes the unread body and needs another one, although it has sent nothing.
func PostOnce(ctx context.Context, url, body string) (*http.Request, error) {
	var written atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaderField: func(string, []string) { written.Store(true) },
	})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	newBody := request.GetBody
	request.GetBody = func() (io.ReadCloser, error) {
		if written.Load() {
			return nil, errors.New("the connection failed after the request was written")
		}
		return newBody()
	}
	return request, nil
}
