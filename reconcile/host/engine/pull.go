package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/moby/moby/client"
)

// Pull pulls an image by digest reference.
func (e *Engine) Pull(ctx context.Context, reference string) error {
	err := e.pullOnce(ctx, reference)
	// Podman does not lock a layer that a pull reuses, so the removal of another image can delete it meanwhile.
	if err != nil && strings.Contains(err.Error(), "layer not known") {
		return e.pullOnce(ctx, reference)
	}
	return err
}

func (e *Engine) pullOnce(ctx context.Context, reference string) error {
	response, err := e.cli.ImagePull(ctx, reference, client.ImagePullOptions{})
	if err == nil {
		err = response.Wait(ctx)
		response.Close()
	}
	// The host's registry proxy serves plain HTTP on loopback. Podman allows that only through an option of its native API.
	if err != nil && strings.Contains(err.Error(), "server gave HTTP response to HTTPS client") && isLoopbackRegistry(reference) {
		if e.IsPodman(ctx) {
			err = e.pullWithPodmanOverHTTP(ctx, reference)
		} else {
			err = fmt.Errorf("%w; %s", err, AllowLoopbackRemedy)
		}
	}
	if err != nil && strings.Contains(err.Error(), "invalid tar header") && e.predatesZstd(ctx) {
		err = fmt.Errorf("the image is probably compressed with zstd: upgrade this node to Docker 23 or later, or use an image with gzip layers: %w", err)
	}
	return wrapEngineError("pull", reference, err)
}

// AllowLoopbackRemedy is the step after which Docker pulls from the host's registry proxy.
const AllowLoopbackRemedy = `add "127.0.0.0/8" to "insecure-registries" in /etc/docker/daemon.json, and run systemctl reload docker`

// RefusesLoopback reports whether the engine at address requires TLS from registries on loopback. Docker does since 29.10, if
// daemon.json has a list of insecure registries without them.
func RefusesLoopback(ctx context.Context, address string) bool {
	e, err := Open(address)
	if err != nil {
		return false
	}
	defer e.Close()
	found, err := e.cli.Info(ctx, client.InfoOptions{})
	if err != nil || found.Info.RegistryConfig == nil || e.IsPodman(ctx) {
		return false
	}
	registries := found.Info.RegistryConfig
	for name, index := range registries.IndexConfigs {
		if !index.Secure && isLoopbackRegistry(name) {
			return false
		}
	}
	return !slices.ContainsFunc(registries.InsecureRegistryCIDRs, func(insecure netip.Prefix) bool {
		return insecure.Contains(netip.MustParseAddr("127.0.0.1"))
	})
}

// predatesZstd reports whether the engine is the last Docker release before 23.
func (e *Engine) predatesZstd(ctx context.Context) bool {
	server, err := e.cli.ServerVersion(ctx, client.ServerVersionOptions{})
	return err == nil && strings.HasPrefix(server.Version, "20.10.")
}

func isLoopbackRegistry(reference string) bool {
	registry, _, _ := strings.Cut(reference, "/")
	host, _, err := net.SplitHostPort(registry)
	return err == nil && net.ParseIP(host).IsLoopback()
}

func (e *Engine) pullWithPodmanOverHTTP(ctx context.Context, reference string) error {
	query := url.Values{"reference": {reference}, "tlsVerify": {"false"}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://podman/v4.0.0/libpod/images/pull?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	response, err := e.rawClient().Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
		return fmt.Errorf("HTTP status %s from Podman: %s", response.Status, text)
	}
	for decoder := json.NewDecoder(response.Body); ; {
		var progress struct {
			Error string `json:"error"`
		}
		switch err := decoder.Decode(&progress); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case progress.Error != "":
			return errors.New(progress.Error)
		}
	}
}

// rawClient returns an HTTP client for the requests that the Docker client cannot make.
func (e *Engine) rawClient() *http.Client {
	dial := e.cli.Dialer()
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
}
