package images

import (
	"context"
	"fmt"
	"runtime"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Change is a server's move from one image to that of a later major version.
type Change struct {
	From       string `json:"from"`
	To         string `json:"to"`
	Unfinished bool   `json:"unfinished,omitempty"` // in either direction
}

// Server is an installation's record of one server's images.
type Server struct {
	Name    string // such as local.mesh/postgres:installed
	Current string // such as local.mesh/postgres:15
	Shipped string // empty if the last import had none
	Change  Change
}

// ReadServer returns the record for a name such as local.mesh/postgres:installed.
func ReadServer(l layout.Layout, name string) (Server, error) {
	var record imageRecord
	err := files.ReadJSON(l.Path(layout.ImageRecordFile), &record)
	return Server{Name: name, Current: record.Servers[name], Shipped: record.Shipped[name], Change: record.Changes[name]}, err
}

// Store saves s.Current and s.Change.
func (s Server) Store(l layout.Layout) error {
	record := imageRecord{Servers: map[string]string{}, Changes: map[string]Change{}}
	if err := files.ReadJSON(l.Path(layout.ImageRecordFile), &record); err != nil {
		return err
	}
	record.Servers[s.Name], record.Changes[s.Name] = s.Current, s.Change
	return fsutil.WriteJSON(l.Path(layout.ImageRecordFile), record)
}

// Identify returns the first of the candidates that has the same image as s.Name, or else s.Name. It returns "" if that name is missing.
func (s Server) Identify(ctx context.Context, client *registry.Client, candidates ...string) (string, error) {
	installed, err := importedDigest(ctx, client, s.Name)
	if err != nil {
		return "", err
	}
	if installed == "" {
		return "", nil
	}
	for _, name := range candidates {
		digest, err := importedDigest(ctx, client, name)
		if err != nil {
			return "", err
		}
		if digest == installed {
			return name, nil
		}
	}
	return s.Name, nil
}

// RecoverFromBuild gives the image in a module's build its names again. A mesh that a later release has restored has that
// build, but only the later release's imported images.
func (s Server) RecoverFromBuild(ctx context.Context, client *registry.Client, manifest schema.Manifest) error {
	for artifact, built := range manifest.Artifacts {
		if built.Upstream == nil || built.Upstream.Reference != s.Name {
			continue
		}
		source := registry.ImageRepository(manifest.Module, artifact)
		image, err := client.ReadImage(ctx, source, built.Digest, "linux/"+runtime.GOARCH)
		if err != nil {
			return err
		}
		names := []string{s.Name}
		if len(image.Layers) == 1 { // as in every image of package carried; any other is the operator's own
			names = []string{s.Current, s.Name}
		}
		for _, name := range names {
			r, err := registry.ParseMappingName(name)
			if err != nil {
				return err
			}
			if _, err := client.Mirror(ctx, schema.RegistryName+"/"+source+"@"+built.Digest, nil, r.CarriedRepository()); err != nil {
				return err
			}
			if _, err := client.Map(ctx, r, [][]byte{image.Manifest}); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("the build of %s does not use %s", manifest.Module, s.Name)
}
