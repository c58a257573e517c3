package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/carried"
)

// importCarried imports the images and Go modules from the carried directory (the air-gap bundle). If that
// has no images, it assembles them from this machine's packages.
func (in *Installer) importCarried(ctx context.Context) (string, error) {
	images, err := carried.ReadIndex(in.carriedDirectory())
	fromBundle := len(images) > 0
	if err == nil && !fromBundle {
		images, err = in.assembleImages(ctx)
	}
	if err != nil {
		return "", err
	}
	_, client, err := in.activeRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer client.Close()
	if err := in.importImages(ctx, client, images, fromBundle); err != nil {
		return "", err
	}
	in.machineGoProxy = machineGoProxy(ctx)
	in.adoptedGoProxy = in.urlForSetting(builderModule, "go-proxy", in.machineGoProxy)
	modules := filepath.Join(in.carriedDirectory(), gitserve.GoProxy)
	if exists(modules) {
		if err := copyChangedFiles(modules, in.layout().nodePath(repositories+"/"+gitserve.GoProxy)); err != nil {
			return "", fmt.Errorf("copy carried Go modules: %w", err)
		}
	}
	return fmt.Sprintf("%d images", len(images)), nil
}

// goProxy returns the GOPROXY value for builds, or "" for Go's default. Carried Go modules, which the
// catalogue serves next to its repositories, take precedence over upstream.
func (in *Installer) goProxy(upstream string) string {
	if !exists(in.layout().nodePath(repositories + "/" + gitserve.GoProxy)) {
		return upstream
	}
	return in.gitURL() + "/" + gitserve.GoProxy + "," + cmp.Or(upstream, defaultGoProxy)
}

// serveSource serves repositories and Go modules on the catalogue's port until the catalogue is installed.
func (in *Installer) serveSource(ctx context.Context) (stop func(), err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(in.Address, strconv.Itoa(in.ports.Git)))
	if errors.Is(err, syscall.EADDRINUSE) {
		return func() {}, nil // an interrupted installation already started the catalogue
	}
	if err != nil {
		return nil, fmt.Errorf("serve Go modules: %w", err)
	}
	server := &http.Server{Handler: &gitserve.Handler{Root: in.layout().nodePath(repositories)}, ReadHeaderTimeout: time.Minute}
	done := make(chan struct{})
	go func() { defer close(done); _ = server.Serve(listener) }()
	return func() { _ = server.Close(); <-done }, nil
}

func (in *Installer) carriedDirectory() string {
	return cmp.Or(in.Carried, in.layout().path("carried"))
}
