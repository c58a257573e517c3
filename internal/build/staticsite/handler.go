package staticsite

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"mime"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
)

const (
	indexPage    = "index.html"
	notFoundPage = "404.html"
)

// mediaTypes supplements Go's built-in table, because the image has no /etc/mime.types.
var mediaTypes = map[string]string{
	".woff": "font/woff", ".woff2": "font/woff2", ".ttf": "font/ttf", ".otf": "font/otf", ".map": "application/json",
	".webmanifest": "application/manifest+json", ".rss": "application/rss+xml", ".atom": "application/atom+xml",
}

// Handler serves the files of a site. It never lists a directory.
type Handler struct {
	root      *os.Root
	fallback  string
	immutable map[string]bool
	etags     sync.Map // by file name, as a hashedFile
}

// hashedFile is a cached ETag. Size and time reveal a change in a directory that is mounted into the site.
type hashedFile struct {
	size, modified int64
	etag           string
}

// Open returns the handler for the bundle that is unpacked in dir. The caller must close it.
func Open(dir string) (*Handler, error) {
	var config Config
	text, err := os.ReadFile(filepath.Join(dir, ConfigFile))
	if err == nil {
		err = json.Unmarshal(text, &config)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", ConfigFile, err)
	}
	h := &Handler{fallback: config.Fallback, immutable: map[string]bool{}}
	for _, name := range config.Immutable {
		h.immutable[name] = true
	}
	h.root, err = os.OpenRoot(filepath.Join(dir, Directory))
	return h, err
}

// Close releases the site's directory.
func (h *Handler) Close() error { return h.root.Close() }

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-cache")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
		return
	}
	name, slash := path.Clean("/" + r.URL.Path)[1:], strings.HasSuffix(r.URL.Path, "/")
	switch index := path.Join(name, indexPage); {
	case IsPrivate(name):
		h.serveNotFound(w, r)
	case slash && h.hasFile(index):
		h.serveFile(w, r, index, http.StatusOK)
	case !slash && h.hasFile(name):
		h.serveFile(w, r, name, http.StatusOK)
	case !slash && h.hasFile(name+".html"):
		h.serveFile(w, r, name+".html", http.StatusOK)
	case h.hasFile(index):
		redirect(w, r, "./"+path.Base("./"+name)+"/")
	case h.hasFile(name + ".html"):
		redirect(w, r, "../"+path.Base(name))
	// A missing script or image must fail, and not get a page with status 200.
	case h.fallback != "" && (path.Ext(name) == "" || strings.Contains(r.Header.Get("Accept"), "text/html")):
		h.serveFile(w, r, h.fallback, http.StatusOK)
	default:
		h.serveNotFound(w, r)
	}
}

func (h *Handler) hasFile(name string) bool {
	info, err := h.root.Stat(name)
	return err == nil && info.Mode().IsRegular() && !IsPrivate(name)
}

// redirect keeps the target relative, unlike [http.Redirect], because a route may have stripped a prefix from the path.
func redirect(w http.ResponseWriter, r *http.Request, target string) {
	w.Header().Set("Location", (&url.URL{Path: target, RawQuery: r.URL.RawQuery}).String())
	w.WriteHeader(http.StatusMovedPermanently)
}

func (h *Handler) serveNotFound(w http.ResponseWriter, r *http.Request) {
	if h.hasFile(notFoundPage) {
		h.serveFile(w, r, notFoundPage, http.StatusNotFound)
		return
	}
	http.NotFound(w, r)
}

func (h *Handler) serveFile(w http.ResponseWriter, r *http.Request, name string, status int) {
	if err := h.sendFile(w, r, name, status); err != nil {
		slog.Error("failed to read a file", "file", name, "error", err)
		http.Error(w, "cannot read the file", http.StatusInternalServerError)
	}
}

// sendFile returns an error only if it has sent nothing.
func (h *Handler) sendFile(w http.ResponseWriter, r *http.Request, name string, status int) error {
	file, err := h.root.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	etag, err := h.etag(name, file, info)
	if err != nil {
		return err
	}
	if mediaType := cmp.Or(mediaTypes[path.Ext(name)], mime.TypeByExtension(path.Ext(name))); mediaType != "" {
		w.Header().Set("Content-Type", mediaType)
	}
	if status != http.StatusOK {
		w.WriteHeader(status)
		_, _ = io.Copy(w, file) // fails if the client has disconnected
		return nil
	}
	w.Header().Set("ETag", etag)
	if h.immutable[name] {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	http.ServeContent(w, r, name, info.ModTime(), file) // a bundle's files have the time 0, for which it sends no Last-Modified
	return nil
}

// etag hashes a file when it is first requested, so that a large site starts at once.
func (h *Handler) etag(name string, file io.ReaderAt, info fs.FileInfo) (string, error) {
	size, modified := info.Size(), info.ModTime().UnixNano()
	cached, _ := h.etags.Load(name)
	if known, ok := cached.(hashedFile); ok && known.size == size && known.modified == modified {
		return known.etag, nil
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(file, 0, size)); err != nil {
		return "", err
	}
	etag := fmt.Sprintf(`"%x"`, hash.Sum(nil)[:16])
	h.etags.Store(name, hashedFile{size, modified, etag})
	return etag, nil
}
