package registry

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
)

// PushChunk uploads one chunk of a blob and returns the upload session, so that a stateless server can relay
// an upload. Pass an empty session with the first chunk, and the previously returned session with each later
// one. The last chunk completes the upload, and the registry then verifies the digest.
func (c *Client) PushChunk(ctx context.Context, repository, digest, session string, chunk []byte, last bool) (string, error) {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return "", err
	}
	uploads := "/v2/" + repository + "/blobs/uploads/"
	if session == "" {
		var err error
		if session, err = c.sendUploadRequest(ctx, request{method: http.MethodPost, path: uploads, want: []int{http.StatusAccepted}}); err != nil {
			return "", err
		}
	}
	location, err := url.Parse(session)
	if err != nil || path.Dir(path.Clean(location.Path))+"/" != uploads {
		return "", fmt.Errorf("%q is not an upload session for repository %s", session, repository)
	}
	r := request{
		method: http.MethodPatch, want: []int{http.StatusAccepted}, size: int64(len(chunk)),
		header: map[string]string{"Content-Type": "application/octet-stream"},
		body:   func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(chunk)), nil },
	}
	query := location.Query()
	if last {
		r.method, r.want = http.MethodPut, []int{http.StatusCreated}
		query.Set("digest", digest)
	}
	r.path = (&url.URL{Path: path.Clean(location.Path), RawQuery: query.Encode()}).String()
	return c.sendUploadRequest(ctx, r)
}

// sendUploadRequest sends one HTTP request of a chunked upload and returns the URL for the next one.
func (c *Client) sendUploadRequest(ctx context.Context, r request) (string, error) {
	response, err := c.sendOnce(ctx, r)
	if err != nil {
		return "", err
	}
	_ = response.Body.Close()
	location, err := c.uploadLocation(response.Header)
	if err != nil {
		return "", err
	}
	return location.RequestURI(), nil
}
