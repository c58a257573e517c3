// Package gitserve serves the repositories in a directory to builders, read-only, over git's smart HTTP
// protocol. It does not run the git executable, so it works in a minimal image and never runs a repository's
// hooks or configured commands.
//
// It implements protocol version 0, which every client supports, with full and shallow fetches of anything
// reachable from a ref. Packs are streamed one object at a time without deltas, because builders are on a
// fast network and fetch a single commit.
package gitserve

import (
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-git/go-billy/v5/osfs"
	"github.com/go-git/go-git/v5/plumbing/cache"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"github.com/mesh-control/mesh/internal/git"
)

const (
	service         = "git-upload-pack"
	maxRequestBytes = 8 << 20 // limits an upload-pack request body, which lists git "want" and "have" lines
)

// readOnlyMessage is shown to clients that attempt a git push or use git's dumb HTTP protocol.
const readOnlyMessage = "this server is read-only: push to the repository's directory on the machine that serves it"

// GoProxy names an optional directory below [Handler.Root] that holds Go modules in GOPROXY layout. The
// handler serves it at the URL path of the same name, so that air-gapped builders can download Go
// dependencies.
const GoProxy = "go-proxy"

// Handler serves the repositories below Root: Root/a.git at /a.git.
type Handler struct {
	Root string
	Log  *slog.Logger // nil disables logging
	// Downloads is a directory for the Go modules that are downloaded from Mesh's release on first use.
	Downloads string
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/info/refs"):
		if r.URL.Query().Get("service") != service {
			http.Error(w, readOnlyMessage, http.StatusForbidden)
			return
		}
		h.serveRepository(w, r, strings.TrimSuffix(r.URL.Path, "/info/refs"), serveRefs)
	case r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/"+service):
		h.serveRepository(w, r, strings.TrimSuffix(r.URL.Path, "/"+service), serveUploadPack)
	case r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/"+GoProxy+"/"):
		h.serveGoProxy(w, r)
	case strings.HasSuffix(r.URL.Path, "/git-receive-pack"):
		http.Error(w, readOnlyMessage, http.StatusForbidden)
	default:
		http.NotFound(w, r)
	}
}

type repositoryHandler func(w http.ResponseWriter, r *http.Request, repository *filesystem.Storage) error

func (h *Handler) serveRepository(w http.ResponseWriter, r *http.Request, name string, handle repositoryHandler) {
	dir, ok := h.findGitDirectory(name)
	if !ok {
		http.NotFound(w, r)
		return
	}
	repository := openRepository(dir)
	defer repository.Close()
	w.Header().Set("Cache-Control", "no-cache")
	tracked := &writeTrackingResponseWriter{ResponseWriter: w}
	if err := handle(tracked, r, repository); err != nil {
		if h.Log != nil {
			h.Log.Warn("failed to serve repository", "repository", name, "error", err)
		}
		if !tracked.wrote {
			http.Error(w, "cannot serve this git request", http.StatusBadRequest)
			return
		}
		panic(http.ErrAbortHandler) // so that the client sees an error instead of a truncated response
	}
}

// findGitDirectory resolves a URL path to a git directory below Root.
func (h *Handler) findGitDirectory(name string) (string, bool) {
	local := filepath.FromSlash(strings.TrimPrefix(name, "/"))
	if !filepath.IsLocal(local) || strings.ContainsRune(local, 0) {
		return "", false
	}
	for _, candidate := range []string{local, local + ".git"} {
		full := filepath.Join(h.Root, candidate)
		if info, err := os.Stat(full); err != nil || !info.IsDir() {
			continue
		}
		if dir, err := git.Directory(full); err == nil {
			return dir, true
		}
	}
	return "", false
}

// openRepository opens a repository so that large objects are read lazily, as they are sent.
func openRepository(dir string) *filesystem.Storage {
	return filesystem.NewStorageWithOptions(osfs.New(dir, osfs.WithBoundOS()), cache.NewObjectLRU(4*cache.MiByte),
		filesystem.Options{LargeObjectThreshold: 64 << 10, AlternatesFS: osfs.New("/", osfs.WithBoundOS())})
}

// requestBody returns the size-limited request body, decompressed if necessary.
func requestBody(r *http.Request) (io.Reader, error) {
	limited := io.LimitReader(r.Body, maxRequestBytes)
	if r.Header.Get("Content-Encoding") != "gzip" {
		return limited, nil
	}
	unpacked, err := gzip.NewReader(limited)
	if err != nil {
		return nil, fmt.Errorf("decompress git request body: %w", err)
	}
	return io.LimitReader(unpacked, maxRequestBytes), nil
}

type writeTrackingResponseWriter struct {
	http.ResponseWriter
	wrote bool
}

func (w *writeTrackingResponseWriter) Write(p []byte) (int, error) {
	w.wrote = true
	return w.ResponseWriter.Write(p)
}
