package genesis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/registry"
)

// imageRecordFile is relative to the installation, and is part of backups.
const imageRecordFile = "genesis/images.json"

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
func (in *Installer) recordImages(images []carried.Image, offline bool) (imageRecord, error) {
	file := in.layout().path(imageRecordFile)
	record := imageRecord{Servers: map[string]string{}}
	switch err := files.ReadJSON(file, &record); {
	case errors.Is(err, fs.ErrNotExist) && in.portsAreFinal():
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
	return record, writeJSON(file, record)
}

// importImages pushes the images under Mesh's own names, and under their public names for an offline mesh.
// In a running mesh, the public names and the servers' names keep their meaning.
func (in *Installer) importImages(ctx context.Context, client *registry.Client, images []carried.Image, fromBundle bool) error {
	running := exists(in.handOverFile())
	record, err := in.recordImages(images, in.Offline || fromBundle && !running)
	if err != nil {
		return err
	}
	in.toolchains = map[string]string{}
	for _, image := range images {
		if _, err := client.PushLayout(ctx, image.Dir, image.LocalName()); err != nil {
			return err
		}
		if in.Offline || record.PublicNames && !running {
			if _, err := aliasOnce(ctx, client, image.LocalName(), image.Reference); err != nil {
				return err
			}
		}
		if language := image.Language(); language != "" {
			in.toolchains[language] = image.LocalName()
		}
	}
	return in.aliasServerImages(ctx, client, record, images)
}

// aliasServerImages points the image names that Mesh's own modules use at the recorded images. It leaves a
// name unset rather than point it at another version.
func (in *Installer) aliasServerImages(ctx context.Context, client *registry.Client, record imageRecord, images []carried.Image) error {
	for name, recorded := range record.Servers {
		named, err := aliasOnce(ctx, client, recorded, name)
		if err != nil {
			return err
		}
		for _, image := range images {
			if !named && image.InstalledName() == name {
				fmt.Fprintf(in.Out, "      warning: the mesh was installed with %s, and this machine provides %s, which may not read its data.\n"+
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

// assembleImages creates the images from this machine's packages.
func (in *Installer) assembleImages(ctx context.Context) ([]carried.Image, error) {
	makers, err := carried.Toolchains(append([]string{"go"}, in.Toolchains...)...)
	if err != nil {
		return nil, err
	}
	makers = append(makers, carried.Busybox, carried.BuildKit(in.Out))
	if !exists(in.handOverFile()) { // a running mesh keeps its servers
		makers = append(makers, carried.Postgres, carried.Registry(in.layout().programFile("mesh-registry")))
		if in.Foundation == FoundationContainers {
			makers = append(makers, carried.Broker)
		}
	}
	return carried.Make(ctx, in.carriedDirectory(), makers...)
}
