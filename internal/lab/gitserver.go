package lab

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

var repository = regexp.MustCompile(`^/([a-z0-9][a-z0-9._-]*\.git)/`)

// ServeGit serves the bare repositories in dir at address (host:port) until ctx is done. Pushes need no
// authentication, and the first push creates the repository.
func ServeGit(ctx context.Context, dir, address string) error {
	git, err := exec.LookPath("git")
	if err != nil {
		return err
	}
	backend := &cgi.Handler{Path: git, Args: []string{"http-backend"}, Dir: dir, Env: []string{
		"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=anybody",
		"GIT_CONFIG_COUNT=3", "GIT_CONFIG_KEY_0=http.receivepack", "GIT_CONFIG_VALUE_0=true",
		"GIT_CONFIG_KEY_1=uploadpack.allowFilter", "GIT_CONFIG_VALUE_1=true",
		"GIT_CONFIG_KEY_2=uploadpack.allowAnySHA1InWant", "GIT_CONFIG_VALUE_2=true",
	}}
	handler := func(w http.ResponseWriter, r *http.Request) {
		name := repository.FindStringSubmatch(r.URL.Path)
		if name != nil && r.URL.Query().Get("service") == "git-receive-pack" {
			if err := ensureBareRepository(r.Context(), filepath.Join(dir, name[1])); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}
		// Git sends a push over 1 MiB in chunks. Package cgi refuses those, although http-backend needs no length.
		r.TransferEncoding = nil
		backend.ServeHTTP(w, r)
	}
	server := &http.Server{Handler: http.HandlerFunc(handler), ReadHeaderTimeout: time.Minute}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func ensureBareRepository(ctx context.Context, bare string) error {
	if files.Exists(bare) {
		return nil
	}
	//nolint:gosec // the name matched the repository pattern
	out, err := exec.CommandContext(ctx, "git", "init", "--quiet", "--bare", "--initial-branch=main", bare).CombinedOutput()
	if err != nil {
		return errors.New(strings.TrimSpace(string(out)))
	}
	return nil
}
