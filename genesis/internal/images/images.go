// Package images imports base, server and toolchain images into the mesh's registry.
package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/registry"
)

// Importer imports images into the registry of one installation.
type Importer struct {
	Layout  layout.Layout
	Offline bool      // also map the images to their public names
	Out     io.Writer // receives warnings
}

// Import pushes the images under Mesh's own names, and under their public names for an offline mesh.
// In a running mesh, the public names and the servers' names keep their meaning.
func (im Importer) Import(ctx context.Context, client *registry.Client, images []carried.Image, fromBundle bool) error {
	running := im.Layout.HandedOver()
	record, err := im.recordImages(images, im.Offline || fromBundle && !running)
	if err != nil {
		return err
	}
	for _, image := range images {
		if _, err := client.PushLayout(ctx, image.Dir, image.LocalName()); err != nil {
			return err
		}
		if im.Offline || record.PublicNames && !running {
			if _, err := aliasOnce(ctx, client, image.LocalName(), image.Reference); err != nil {
				return err
			}
		}
	}
	return im.aliasServerImages(ctx, client, record, images)
}

// imageRecord holds the choices that an upgrade or a restore must not change.
type imageRecord struct {
	// PublicNames is set if locally assembled images are also mapped to their public names.
	PublicNames bool `json:"publicNames"`
	// Servers maps names such as [carried.InstalledPostgres] to the image that the mesh was installed with.
	Servers map[string]string `json:"servers"`
}

// legacyServers are the images of installations that predate the record. Those always mapped public names.
var legacyServers = map[string]string{
	carried.InstalledPostgres: carried.PostgresReference,
	carried.InstalledBroker:   carried.BrokerReference,
}

// recordImages reads the record, adds the choices that are still open, and writes it.
func (im Importer) recordImages(images []carried.Image, offline bool) (imageRecord, error) {
	file := im.Layout.Path(layout.ImageRecordFile)
	record := imageRecord{Servers: map[string]string{}}
	switch err := files.ReadJSON(file, &record); {
	case errors.Is(err, fs.ErrNotExist) && im.Layout.PortsAreFinal():
		record = imageRecord{PublicNames: true, Servers: maps.Clone(legacyServers)}
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return record, err
	}
	record.PublicNames = record.PublicNames || offline
	for _, image := range images {
		if name := image.InstalledName(); name != "" && record.Servers[name] == "" {
			record.Servers[name] = image.LocalName()
		}
	}
	return record, fsutil.WriteJSON(file, record)
}

// aliasServerImages points the image names that Mesh's own modules use at the recorded images. It leaves a
// name unset rather than point it at another version.
func (im Importer) aliasServerImages(ctx context.Context, client *registry.Client, record imageRecord, images []carried.Image) error {
	for name, recorded := range record.Servers {
		named, err := aliasOnce(ctx, client, recorded, name)
		if err != nil {
			return err
		}
		for _, image := range images {
			if !named && image.InstalledName() == name {
				fmt.Fprintf(im.Out, "      warning: the mesh was installed with %s, and this machine provides %s, which may not read its data.\n"+
					"      Before you rebuild that module, choose its image: mesh registry import PATH %s\n", recorded, image.LocalName(), name)
			}
		}
	}
	return nil
}

// aliasOnce gives an image a second name, unless the name is taken. It reports whether the name exists now.
func aliasOnce(ctx context.Context, client *registry.Client, image, name string) (bool, error) {
	if taken, err := client.IsCarried(ctx, name); taken || err != nil {
		return taken, err
	}
	return client.Alias(ctx, image, name)
}

// Toolchains returns the names of the toolchain images, by language.
func Toolchains(images []carried.Image) map[string]string {
	toolchains := map[string]string{}
	for _, image := range images {
		if language := image.Language(); language != "" {
			toolchains[language] = image.LocalName()
		}
	}
	return toolchains
}
