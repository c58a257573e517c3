// Package releasefile downloads the files that the installer's package omits.
//
// A release publishes each such file under the name sha256-HEX. The package has a link in its place: a small JSON file with
// the digest and size. The release's server is therefore not trusted, and can be any mirror.
package releasefile

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// LinkSuffix is appended to an omitted file's name to give the name of its link.
const LinkSuffix = ".link"

// Remedy ends the message of a failed download.
const Remedy = "run mesh setup USER@HOST --upgrade --complete; or, on the first machine, mesh-genesis upgrade --dir DIR, " +
	"either with --release-url URL or after installing the package mesh-genesis-complete"

// ErrUnusable is wrapped by the errors that a retry would repeat.
var ErrUnusable = errors.New("cannot use the release's file")

// ErrNoURL is wrapped too if the release was installed from a directory.
var ErrNoURL = errors.New("the release's URL is not known")

// Link identifies one file of a release.
type Link struct {
	Release string `json:"release,omitempty"` // URL of the release's directory; a package does not know it
	Digest  string `json:"digest"`
	Size    int64  `json:"size"`
}

// Name returns the file's name in the release.
func (l Link) Name() string { return url.PathEscape(strings.Replace(l.Digest, ":", "-", 1)) }

// CheckURL validates the URL of a release's directory. Build logs show that URL, so it must not contain a secret.
func CheckURL(release string) error {
	parsed, err := url.Parse(release)
	if err != nil {
		return errors.New("the release's URL is malformed")
	}
	if (parsed.Scheme != "https" && parsed.Scheme != "http") || parsed.Host == "" || parsed.User != nil || strings.ContainsAny(release, "?#") {
		return errors.New("the release's URL must have the form https://HOST/PATH or http://HOST/PATH, without a login or query")
	}
	return nil
}

// Omitted returns the links under dir whose files are absent, by the file's path relative to dir.
func Omitted(dir string) (map[string]Link, error) {
	links := map[string]Link{}
	return links, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("read %s: %w", dir, err)
		}
		name, isLink := strings.CutSuffix(path, LinkSuffix)
		if !isLink || entry.IsDir() {
			return nil
		}
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		var link Link
		err = files.ReadJSON(filepath.Join(dir, path), &link)
		links[name] = link
		return err
	})
}

// Open starts the download. If the content is wrong, the reader fails instead of returning the last bytes.
func (l Link) Open(ctx context.Context, transport http.RoundTripper) (io.ReadCloser, error) {
	if l.Release == "" {
		return nil, fmt.Errorf("%w %s: %w", ErrUnusable, l.Name(), ErrNoURL)
	}
	address := strings.TrimRight(l.Release, "/") + "/" + l.Name()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	request.Header.Set("Accept-Encoding", "identity") // a server may label a gzip layer as encoded, and Go would then unpack it
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK {
		return &download{ReadCloser: response.Body, address: address, digest: l.Digest, remaining: l.Size, sum: sha256.New()}, nil
	}
	_ = response.Body.Close()
	if response.StatusCode >= http.StatusInternalServerError || response.StatusCode == http.StatusTooManyRequests {
		return nil, fmt.Errorf("download %s: %s", address, response.Status)
	}
	return nil, fmt.Errorf("%w %s: %s", ErrUnusable, address, response.Status)
}

// Save downloads the file, and creates name atomically.
func (l Link) Save(ctx context.Context, transport http.RoundTripper, name string) error {
	body, err := l.Open(ctx, transport)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := files.MakeParents(name); err != nil {
		return err
	}
	part, err := os.CreateTemp(filepath.Dir(name), ".download-")
	if err != nil {
		return err
	}
	defer os.Remove(part.Name())
	_, err = io.Copy(part, body)
	if err := errors.Join(err, part.Chmod(0o644), part.Sync(), part.Close()); err != nil {
		return err
	}
	return os.Rename(part.Name(), name)
}

// download verifies a response body, and reads no more than the expected size.
type download struct {
	io.ReadCloser
	address, digest string
	remaining       int64
	sum             hash.Hash
}

func (d *download) Read(p []byte) (int, error) {
	n, err := io.LimitReader(d.ReadCloser, d.remaining).Read(p)
	d.sum.Write(p[:n])
	d.remaining -= int64(n)
	ended := d.remaining <= 0 || errors.Is(err, io.EOF)
	if ended && fmt.Sprintf("sha256:%x", d.sum.Sum(nil)) != d.digest {
		return 0, fmt.Errorf("%w %s: its content does not match its digest", ErrUnusable, d.address)
	}
	return n, err
}
