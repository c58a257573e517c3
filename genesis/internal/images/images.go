// Package images imports base, server and toolchain images into the mesh's registry.
package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/registry"
)

// Importer imports images into the registry of one installation.
type Importer struct {
	Layout  layout.Layout
	Release Release
	Offline bool      // also make public names, such as busybox:1.35, resolve to the imported images
	Out     io.Writer // receives warnings, and reports of updated server images
}

// Import uploads each image to the registry under its [carried.Image.LocalName].
//
// In an offline mesh, each image also gets its public name, such as busybox:1.35, as an alias. An existing
// alias changes only as described at updateAliases.
// airGapped makes a new mesh offline, and has no effect on a running one.
func (im Importer) Import(ctx context.Context, client *registry.Client, images []carried.Image, airGapped bool) error {
	running := im.Layout.HandedOver()
	record, err := im.updateImageRecord(images, im.Offline || (airGapped && !running))
	if err != nil {
		return err
	}
	for _, image := range images {
		moved, err := im.updateAliases(ctx, client, image)
		if err == nil {
			err = im.push(ctx, client, image, image.LocalName())
		}
		if err == nil {
			err = im.reportServerImage(ctx, client, image, record, moved)
		}
		if err != nil {
			return err
		}
		if im.Offline || (record.PublicNames && !running) {
			if _, err := addAliasIfUnused(ctx, client, image.LocalName(), image.Reference); err != nil {
				return err
			}
		}
	}
	return im.aliasServerImages(ctx, client, record, images)
}

// RecordNoImages writes the record for a mesh without an engine, which would otherwise look like one from before that record.
func (im Importer) RecordNoImages() error {
	_, err := im.updateImageRecord(nil, im.Offline)
	return err
}

// imageRecord is the content of [layout.ImageRecordFile]. It records the image aliases chosen at
// installation, which an upgrade or a restore must not change.
type imageRecord struct {
	// PublicNames is true if Docker Hub names, such as busybox:1.35, resolve to local substitutes. The
	// installer builds the substitutes from this machine's OS packages.
	PublicNames bool `json:"publicNames"`
	// Servers maps names such as [carried.InstalledPostgres] to the image that the mesh was installed with, or has changed to.
	Servers map[string]string `json:"servers"`
	// Shipped maps the same names to the images of the last import, and Changes to their last change of version.
	Shipped map[string]string `json:"shipped,omitempty"`
	Changes map[string]Change `json:"changes,omitempty"`
	// Deferred is true if the mesh downloads optional files on first use.
	Deferred bool `json:"deferred,omitempty"`
}

// legacyServerImages lists the PostgreSQL and broker images of installations that predate
// [layout.ImageRecordFile]. Those installations always stored images under their Docker Hub names, such as
// rabbitmq:3.10-management.
var legacyServerImages = map[string]string{
	carried.InstalledPostgres: carried.PostgresReference,
	carried.InstalledBroker:   carried.BrokerReference,
}

// updateImageRecord saves the names of the PostgreSQL and broker images in [layout.ImageRecordFile] and
// returns the updated record. A name that is already saved never changes.
//
// If offline is true, it also records that the installer's own images replace Docker Hub images such as
// busybox:1.35.
func (im Importer) updateImageRecord(images []carried.Image, offline bool) (imageRecord, error) {
	file := im.Layout.Path(layout.ImageRecordFile)
	record := imageRecord{Servers: map[string]string{}, Deferred: im.Release.Defer && !files.Exists(file)}
	switch err := files.ReadJSON(file, &record); {
	case errors.Is(err, fs.ErrNotExist) && im.Layout.PortsAreFinal():
		record = imageRecord{PublicNames: true, Servers: maps.Clone(legacyServerImages)}
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return record, err
	}
	record.PublicNames = record.PublicNames || offline
	record.Deferred = record.Deferred && !record.PublicNames
	record.Shipped = map[string]string{}
	for _, image := range images {
		if name := image.InstalledName(); name != "" {
			record.Servers[name], record.Shipped[name] = cmp.Or(record.Servers[name], image.LocalName()), image.LocalName()
		}
	}
	return record, fsutil.WriteJSON(file, record)
}

// aliasServerImages keeps the postgres and broker modules on the release series that the mesh was installed with, by
// creating the missing registry aliases.
//
// If an original image is missing, it only prints a warning. It does not fall back to this machine's version
// of the server, which might be unable to read the existing data.
func (im Importer) aliasServerImages(ctx context.Context, client *registry.Client, record imageRecord, images []carried.Image) error {
	for name, recorded := range record.Servers {
		named, err := addAliasIfUnused(ctx, client, recorded, name)
		if err != nil {
			return err
		}
		for _, image := range images {
			if !named && image.InstalledName() == name {
				fmt.Fprintf(im.Out, "      warning: the mesh was installed with %s, and this machine provides %s, which may not read its data.\n"+
					"      Before you rebuild that module, run mesh-genesis upgrade-servers, or choose its image: mesh registry import PATH %s\n",
					recorded, image.LocalName(), name)
			}
		}
	}
	return nil
}

// addAliasIfUnused gives an image a second name in the registry, unless that name is taken. It reports
// whether the name exists afterwards.
func addAliasIfUnused(ctx context.Context, client *registry.Client, image, alias string) (bool, error) {
	if taken, err := client.IsCarried(ctx, alias); taken || err != nil {
		return taken, err
	}
	return client.Alias(ctx, image, alias)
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
