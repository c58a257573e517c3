package gitserve

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/mesh-control/mesh/internal/install/releasefile"
)

// downloadTimeout limits the download of one Go module from Mesh's release.
const downloadTimeout = 10 * time.Minute

// downloads lets the requests for one file share a download.
var downloads singleflight.Group

// serveGoProxy serves a file from the Go proxy directory. The protocol needs only static files.
func (h *Handler) serveGoProxy(w http.ResponseWriter, r *http.Request) {
	root, err := os.OpenRoot(filepath.Join(h.Root, GoProxy))
	if err != nil {
		http.NotFound(w, r)
		return
	}
	defer root.Close()
	name := strings.TrimPrefix(r.URL.Path, "/"+GoProxy+"/")
	if info, err := root.Stat(filepath.FromSlash(name)); err == nil && info.Mode().IsRegular() {
		http.ServeFileFS(w, r, root.FS(), name)
		return
	}
	link, err := root.ReadFile(filepath.FromSlash(name) + releasefile.LinkSuffix)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	file, err := h.downloadGoModule(r.Context(), link)
	if err != nil {
		if h.Log != nil {
			h.Log.Warn("failed to download a Go module from Mesh's release", "module", name, "error", err, "remedy", releasefile.Remedy)
		}
		http.NotFound(w, r) // after any other status, go would not try its next proxy
		return
	}
	http.ServeFile(w, r, file)
}

// downloadGoModule returns the path of the file that a link refers to, and downloads it on first use.
func (h *Handler) downloadGoModule(ctx context.Context, linkJSON []byte) (string, error) {
	var link releasefile.Link
	if err := json.Unmarshal(linkJSON, &link); err != nil {
		return "", fmt.Errorf("parse its link: %w", err)
	}
	if h.Downloads == "" {
		return "", fmt.Errorf("this server has no directory for %s", link.Name())
	}
	file := filepath.Join(h.Downloads, link.Name()+".zip")
	_, err, _ := downloads.Do(file, func() (any, error) {
		if _, err := os.Stat(file); err == nil {
			return file, nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), downloadTimeout)
		defer cancel()
		return file, link.Save(ctx, http.DefaultTransport, file)
	})
	return file, err
}
