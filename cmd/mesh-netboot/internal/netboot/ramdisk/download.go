package ramdisk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// download reads a file from the site, and resumes after the site or the network has failed. It has no timeout: the
// controller ends an operation that makes no progress.
type download struct {
	ctx    context.Context
	client *http.Client
	url    string
	pause  time.Duration
	offset int64
	body   io.ReadCloser
}

func (d *download) Read(p []byte) (int, error) {
	for {
		if err := d.connect(); err != nil {
			return 0, err
		}
		if d.body != nil {
			n, err := d.body.Read(p)
			d.offset += int64(n)
			if err == nil || errors.Is(err, io.EOF) {
				return n, err
			}
			if d.Close(); n > 0 {
				return n, nil
			}
		}
		if !backoff.Sleep(d.ctx, d.pause) {
			return 0, d.ctx.Err()
		}
	}
}

// connect leaves d.body nil if the site is unreachable.
func (d *download) connect() error {
	if d.body != nil {
		return nil
	}
	request, err := http.NewRequestWithContext(d.ctx, http.MethodGet, d.url, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	response, err := d.client.Do(request)
	if err != nil {
		return nil //nolint:nilerr // the caller retries
	}
	if response.StatusCode != http.StatusPartialContent {
		response.Body.Close()
		return fmt.Errorf("the site responded with %s", response.Status)
	}
	d.body = response.Body
	return nil
}

func (d *download) Close() {
	if d.body != nil {
		d.body.Close()
		d.body = nil
	}
}
