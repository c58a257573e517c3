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

// carry imports the images and Go modules that were brought with the installer. Without those, it assembles
// the images from this machine's packages.
func (in *Installer) carry(ctx context.Context) (string, error) {
	images, err := carried.ReadIndex(in.carriedDirectory())
	brought := len(images) > 0
	if err == nil && !brought {
		images, err = in.assembleImages(ctx)
	}
	if err != nil {
		return "", err
	}
	_, client, err := in.usedRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer client.Close()
	if err := in.importImages(ctx, client, images, brought); err != nil {
		return "", err
	}
	in.machineGoProxy = machineGoProxy(ctx)
	in.adoptedGoProxy = in.adoptURL(builderModule, "go-proxy", in.machineGoProxy)
	modules := filepath.Join(in.carriedDirectory(), gitserve.GoProxy)
	if exists(modules) {
		if err := copyMissing(modules, in.layout().machine(repositories+"/"+gitserve.GoProxy)); err != nil {
			return "", fmt.Errorf("carry Go modules: %w", err)
		}
	}
	return fmt.Sprintf("%d images", len(images)), nil
}

// goProxy is where Go modules are fetched from: first those that were carried, which the catalogue
// serves beside its repositories; "" is Go's own choice.
func (in *Installer) goProxy(upstream string) string {
	if !exists(in.layout().machine(repositories + "/" + gitserve.GoProxy)) {
		return upstream
	}
	return in.gitURL() + "/" + gitserve.GoProxy + "," + cmp.Or(upstream, defaultGoProxy)
}

// serveSource answers in the catalogue's place, until there is one.
func (in *Installer) serveSource(ctx context.Context) (stop func(), err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(in.Address, strconv.Itoa(in.ports.Git)))
	if errors.Is(err, syscall.EADDRINUSE) {
		return func() {}, nil // a catalogue runs already, of an installation that was broken off after it
	}
	if err != nil {
		return nil, fmt.Errorf("serve Go modules: %w", err)
	}
	server := &http.Server{Handler: &gitserve.Handler{Root: in.layout().machine(repositories)}, ReadHeaderTimeout: time.Minute}
	ended := make(chan struct{})
	go func() { defer close(ended); _ = server.Serve(listener) }()
	return func() { _ = server.Close(); <-ended }, nil
}

func (in *Installer) carriedDirectory() string {
	return cmp.Or(in.Carried, in.layout().path("carried"))
}
