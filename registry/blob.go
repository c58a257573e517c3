package registry

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"golang.org/x/sync/errgroup"
	"hash"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/grace"
)

// ErrDigest is wrapped by every error about content that does not match its digest.
var ErrDigest = errors.New("digest mismatch")

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// IsDigest reports whether text is a sha256 digest, the only kind that Mesh uses.
func IsDigest(text string) bool { return digestPattern.MatchString(text) }

func checkRepoAndDigest(repository, digest string) error {
	if !IsRepository(repository) {
		return permanentError{fmt.Errorf("invalid repository name %q", repository)}
	}
	if !IsDigest(digest) {
		return permanentError{fmt.Errorf("%s: %q is not a sha256 digest", repository, digest)}
	}
	return nil
}

// PushBlob uploads a blob unless the repository already has it. Checking for the blob requires pull
// permission; without that permission, PushBlob always uploads. The open callback is called for each attempt
// and must return the same bytes each time.
func (c *Client) PushBlob(ctx context.Context, repository, digest string, size int64, open func() (io.ReadCloser, error)) error {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return fmt.Errorf("push blob: %w", err)
	}
	exists, err := c.blobExists(ctx, repository, Blob{Digest: digest, Size: size})
	if err != nil && !isForbidden(err) {
		return fmt.Errorf("push blob %s: %w", digest, err)
	}
	if exists {
		return nil
	}
	if err := c.retry(ctx, func() error { return c.uploadBlob(ctx, repository, digest, size, open) }); err != nil {
		return fmt.Errorf("push blob %s to repository %s: %w", digest, repository, err)
	}
	return nil
}

// parallelUploads is how many blobs of one image or module are uploaded at a time.
const parallelUploads = 3

func newUploadGroup(ctx context.Context) (*errgroup.Group, context.Context) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	return group, ctx
}

func isForbidden(err error) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Status == http.StatusForbidden
}

// uploadBlob makes one attempt to start an upload session and send the blob in a single request.
func (c *Client) uploadBlob(ctx context.Context, repository, digest string, size int64, open func() (io.ReadCloser, error)) error {
	location, err := c.startUpload(ctx, repository)
	if err != nil {
		return err
	}
	query := location.Query()
	query.Set("digest", digest)
	done, err := c.sendOnce(ctx, request{
		method: http.MethodPut, path: location.Path + "?" + query.Encode(), body: open, size: size,
		header: map[string]string{"Content-Type": "application/octet-stream"},
		want:   []int{http.StatusCreated},
	})
	if err != nil {
		c.abortUpload(ctx, location)
		return err
	}
	return done.Body.Close()
}

// startUpload starts an upload session and returns its URL. It briefly outlasts ctx, so that the caller can abort the session.
func (c *Client) startUpload(ctx context.Context, repository string) (*url.URL, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	starting, cancel := grace.After(ctx, abortTimeout)
	defer cancel()
	header, err := c.fetchResponseHeader(starting, http.MethodPost, "/v2/"+repository+"/blobs/uploads/", http.StatusAccepted)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return c.uploadLocation(header)
}

// uploadLocation returns the upload URL from a response header. It rejects URLs on other servers.
func (c *Client) uploadLocation(header http.Header) (*url.URL, error) {
	base := c.conn.Load().base
	location, err := base.Parse(header.Get("Location"))
	if err != nil || location.Path == "" {
		return nil, permanentError{fmt.Errorf("registry returned an invalid upload location %q", header.Get("Location"))}
	}
	if location.Host != base.Host || location.Scheme != base.Scheme {
		return nil, permanentError{fmt.Errorf("registry redirects uploads to %s; refusing to send the token there", location.Host)}
	}
	return location, nil
}

// abortTimeout limits the cleanup after a failed or cancelled upload.
const abortTimeout = 2 * time.Second

// abortUpload tries to delete an upload session, even if ctx is cancelled. It ignores errors, because
// abandoned uploads expire: after a day in Mesh's embedded registry, and after a week in the Distribution
// registry.
//
// The session's URL changes during an upload, so each retry first asks the registry for the current URL.
// Distribution 2.8 does not support that.
func (c *Client) abortUpload(ctx context.Context, location *url.URL) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	retrying := false
	_ = backoff.Retry(ctx, backoff.Policy{Delay: 10 * time.Millisecond, MaxDelay: abortTimeout, Attempts: c.attempts}, func() error {
		if retrying {
			header, err := c.fetchResponseHeader(ctx, http.MethodGet, location.RequestURI(), http.StatusNoContent)
			if NotFound(err) {
				return nil
			}
			if err == nil {
				if moved, err := c.uploadLocation(header); err == nil {
					location = moved
				}
			}
		}
		retrying = true
		_, err := c.fetchResponseHeader(ctx, http.MethodDelete, location.RequestURI(), http.StatusNoContent, http.StatusNotFound)
		return err
	})
}

// fetchResponseHeader sends a request without retries and returns only the response header.
func (c *Client) fetchResponseHeader(ctx context.Context, method, path string, want ...int) (http.Header, error) {
	response, err := c.sendOnce(ctx, request{method: method, path: path, want: want})
	if err != nil {
		return nil, err
	}
	return response.Header, response.Body.Close()
}

// MountBlob links a blob from another repository of the same registry without copying it. It returns false if
// the registry declines, in which case the caller must push the blob.
func (c *Client) MountBlob(ctx context.Context, repository, digest, from string) (bool, error) {
	if err := cmp.Or(checkRepoAndDigest(repository, digest), ctx.Err()); err != nil {
		return false, fmt.Errorf("mount blob: %w", err)
	}
	mounting, cancel := grace.After(ctx, abortTimeout) // a registry that declines starts an upload session
	defer cancel()
	query := url.Values{"mount": {digest}, "from": {from}}
	response, err := c.sendWithRetry(mounting, request{
		method: http.MethodPost, path: "/v2/" + repository + "/blobs/uploads/?" + query.Encode(),
		want: []int{http.StatusCreated, http.StatusAccepted},
	})
	if err != nil {
		return false, fmt.Errorf("mount blob %s from repository %s: %w", digest, from, cmp.Or(ctx.Err(), err))
	}
	_ = response.Body.Close()
	if response.StatusCode == http.StatusCreated {
		return true, nil
	}
	if location, err := c.uploadLocation(response.Header); err == nil {
		c.abortUpload(ctx, location)
	}
	return false, nil
}

// HasBlob reports whether a repository has a blob.
func (c *Client) HasBlob(ctx context.Context, repository, digest string) (bool, error) {
	return c.blobExists(ctx, repository, Blob{Digest: digest, Size: -1})
}

// blobExists reports whether a repository has a blob. Unless blob.Size is negative, a size mismatch is an
// error.
func (c *Client) blobExists(ctx context.Context, repository string, blob Blob) (bool, error) {
	if err := checkRepoAndDigest(repository, blob.Digest); err != nil {
		return false, err
	}
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodHead, path: "/v2/" + repository + "/blobs/" + blob.Digest, want: []int{http.StatusOK},
	})
	if NotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, withDamagedBlobHint(err, blob.Digest)
	}
	if size := response.ContentLength; size >= 0 && blob.Size >= 0 && size != blob.Size {
		err = fmt.Errorf("blob %s in repository %s has %d bytes, expected %d: %s", blob.Digest, repository, size, blob.Size, damagedBlobHint(blob.Digest))
		return false, permanentError{err}
	}
	return true, response.Body.Close()
}

// withDamagedBlobHint adds instructions for repairing a blob to an HTTP 500 error. The likely cause of that
// error is an empty blob file, or an empty link to the blob. The Distribution 2.8 registry leaves one behind if its disk
// fills up during a write, and never replaces it.
func withDamagedBlobHint(err error, digest string) error {
	var status *StatusError
	if errors.As(err, &status) && status.Status == http.StatusInternalServerError {
		return fmt.Errorf("%w; if this persists, %s; if only the file repositories/*/_layers/sha256/%s/link is empty, remove its folder instead",
			err, damagedBlobHint(digest), digest[7:])
	}
	return err
}

// damagedBlobHint explains how to repair a truncated blob.
func damagedBlobHint(digest string) string {
	return fmt.Sprintf("the registry has a damaged copy: remove the folder blobs/sha256/%s/%s from its storage and retry", digest[7:9], digest[7:])
}

// Blob opens a blob and returns its size. The reader fails with [ErrDigest] if the content is too long or
// does not match the digest, so the caller must not trust any data until io.EOF.
func (c *Client) Blob(ctx context.Context, repository, digest string) (io.ReadCloser, int64, error) {
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return nil, 0, fmt.Errorf("read blob: %w", err)
	}
	response, err := c.sendWithRetry(ctx, request{
		method: http.MethodGet, path: "/v2/" + repository + "/blobs/" + digest, want: []int{http.StatusOK},
	})
	if err != nil {
		return nil, 0, fmt.Errorf("read blob %s from repository %s: %w", digest, repository, err)
	}
	size, err := strconv.ParseInt(response.Header.Get("Content-Length"), 10, 64)
	if err != nil {
		_ = response.Body.Close()
		return nil, 0, fmt.Errorf("read blob %s from repository %s: response has no Content-Length", digest, repository)
	}
	return newVerifyingReader(response.Body, digest, size), size, nil
}

// newVerifyingReader returns a reader that checks body against its digest at EOF.
func newVerifyingReader(body io.ReadCloser, digest string, size int64) io.ReadCloser {
	return &verifyingReader{body: body, digest: digest, remaining: size, hash: sha256.New()}
}

type verifyingReader struct {
	body      io.ReadCloser
	digest    string
	remaining int64
	hash      hash.Hash
}

func (v *verifyingReader) Read(p []byte) (int, error) {
	n, err := v.body.Read(p)
	v.hash.Write(p[:n])
	v.remaining -= int64(n)
	if v.remaining < 0 {
		return 0, permanentError{fmt.Errorf("%w: blob %s exceeds its declared size", ErrDigest, v.digest)}
	}
	if err == io.EOF {
		if got := "sha256:" + hex.EncodeToString(v.hash.Sum(nil)); got != v.digest {
			return n, permanentError{fmt.Errorf("%w: wanted %s, got %s", ErrDigest, v.digest, got)}
		}
	}
	return n, err
}

func (v *verifyingReader) Close() error { return v.body.Close() }
