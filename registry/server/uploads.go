package server

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"path"
	"regexp"

	"github.com/distribution/distribution/v3/registry/storage/driver"
)

// uploadCleaner is HTTP middleware that removes the temporary directory of a cancelled blob upload. The
// Distribution library would leave that directory behind forever. An upload is cancelled if the client sends
// DELETE, or disconnects during the final PUT, which clients do not resume.
type uploadCleaner struct {
	store driver.StorageDriver
	next  http.Handler
	log   *slog.Logger
}

var uploadPath = regexp.MustCompile(`^/v2/(.+)/blobs/uploads/([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)

// ServeHTTP must run behind authHandler, which validates the repository name in the path.
func (u *uploadCleaner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	match := uploadPath.FindStringSubmatch(r.URL.Path)
	endsUpload := r.Method == http.MethodDelete || r.Method == http.MethodPut
	if match == nil || !endsUpload {
		u.next.ServeHTTP(w, r)
		return
	}
	response, body := &statusWriter{ResponseWriter: w}, &trackedBody{ReadCloser: r.Body}
	r.Body = body
	u.next.ServeHTTP(response, r)
	if !body.broken && (r.Method != http.MethodDelete || response.status != http.StatusNoContent) {
		return
	}
	dir := path.Join(repositoriesRoot, match[1], "_uploads", match[2])
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), deleteTimeout)
	defer cancel()
	if err := u.store.Delete(ctx, dir); err != nil && !isPathNotFound(err) {
		u.log.Warn("failed to remove cancelled upload", "directory", dir, "error", err)
	}
}

// statusWriter records the response status.
type statusWriter struct {
	http.ResponseWriter
	status int
}

func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// trackedBody records whether reading the request body failed.
type trackedBody struct {
	io.ReadCloser
	broken bool
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	failed := err != nil && err != io.EOF //nolint:errorlint // io.EOF is never wrapped
	b.broken = b.broken || failed
	return n, err
}
