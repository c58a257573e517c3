package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// artifactStore gives access to the mesh's registry, as configured by the latest declaration. The host
// fetches blobs with a client, and the engine pulls images through a loopback proxy.
type artifactStore struct {
	identity Identity
	proxy    *registry.Proxy // nil when there is no engine
	log      *slog.Logger

	mu        sync.Mutex
	client    *registry.Client
	rawConfig string // the registry settings as JSON, kept to detect changes
}

var errNoStore = errors.New("this node's declaration does not configure a registry (host.config.artifact-store)")

// openArtifactStore creates an artifactStore and, if the node has a container engine, opens the registry
// proxy's listener. The proxy can serve images only after [artifactStore.configure] has set the registry's
// address.
func openArtifactStore(proxy string, withEngine bool, identity Identity, log *slog.Logger) (*artifactStore, error) {
	s := &artifactStore{identity: identity, log: log}
	if !withEngine {
		return s, nil
	}
	var err error
	s.proxy, err = registry.NewProxy(proxy, log)
	return s, err
}

// configure applies a declaration's registry settings to the client and the proxy.
func (s *artifactStore) configure(d schema.Declaration) error {
	raw, ok := d.Host.Config[schema.ConfigArtifactStore]
	if !ok {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rawConfig == string(raw) {
		return nil
	}
	var settings schema.ArtifactStore
	if err := json.Unmarshal(raw, &settings); err != nil {
		return fmt.Errorf("parse the declaration's registry settings (host.config.%s): %w", schema.ConfigArtifactStore, err)
	}
	config := registry.Config{URL: settings.URL, Addresses: settings.Addresses, CA: settings.CA, Fingerprint: settings.Fingerprint, Log: s.log, Attempts: 4}
	if settings.Token != nil {
		token, err := s.identity.openDeclared(*settings.Token)
		if err != nil {
			return fmt.Errorf("decrypt the registry token in the declaration: %w", err)
		}
		config.Token = string(token)
	}
	client, err := registry.NewClient(config)
	if err != nil {
		return err
	}
	if s.proxy != nil {
		if err := s.proxy.Update(config); err != nil {
			return err
		}
	}
	if s.client != nil {
		s.client.Close()
	}
	s.client, s.rawConfig = client, string(raw)
	return nil
}

func (s *artifactStore) currentClient() *registry.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.client
}

func (s *artifactStore) openBlob(ctx context.Context, repository, digest string) (io.ReadCloser, int64, error) {
	client := s.currentClient()
	if client == nil {
		return nil, 0, errNoStore
	}
	return client.Blob(ctx, repository, digest)
}

func (s *artifactStore) readImage(ctx context.Context, repository, digest, platform string) (registry.StoredImage, error) {
	client := s.currentClient()
	if client == nil {
		return registry.StoredImage{}, errNoStore
	}
	return client.ReadImage(ctx, repository, digest, platform)
}

// engineImageName returns the reference under which the engine pulls a declared image.
func (s *artifactStore) engineImageName(declared string) string {
	if rest, found := strings.CutPrefix(declared, schema.RegistryName+"/"); found && s.proxy != nil {
		return s.proxy.Address() + "/" + rest
	}
	return declared
}

// serveProxy runs the registry proxy until ctx is done.
func (s *artifactStore) serveProxy(ctx context.Context) {
	if s.proxy == nil {
		return
	}
	if err := s.proxy.Serve(ctx); err != nil && ctx.Err() == nil {
		s.log.Error("registry proxy stopped", "error", err)
	}
}

func (s *artifactStore) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client != nil {
		s.client.Close()
	}
}
