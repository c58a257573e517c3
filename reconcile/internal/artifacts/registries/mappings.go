package registries

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

func (r *Registries) imageMappingAPIMethods() []extension.Method {
	return []extension.Method{
		imageMappingAPIMethod(r, api.ImageUpload, uploadImportedImageChunk), imageMappingAPIMethod(r, api.ImageMap, createImageMapping),
		imageMappingAPIMethod(r, api.ImageMappings, listImageMappings), imageMappingAPIMethod(r, api.ImageUnmap, deleteImageMapping),
	}
}

// imageMappingAPIMethod returns an API method that passes a registry client to handler. The client can write
// only to the repositories of imported images (carried/*).
func imageMappingAPIMethod[In, Out any](
	r *Registries, call api.Call[In, Out], handler func(context.Context, *registry.Client, In) (Out, error),
) extension.Method {
	return extension.Handle(call, extension.Options{LongPoll: true}, func(ctx context.Context, c *extension.MethodContext, in In) (out Out, _ error) {
		used, err := inventory.RegistryInUse(ctx, c.Store)
		if err != nil {
			return out, err
		}
		if used == nil {
			return out, registryErrorToAPIError(ErrNone)
		}
		client, err := r.newClient(*used, []registry.Access{
			{Repository: repositoryPatterns[1], Actions: []string{registry.ActionPull, registry.ActionPush, registry.ActionDelete}}, listAccess,
		})
		if err != nil {
			return out, err
		}
		defer client.Close()
		if out, err = handler(ctx, client, in); err != nil || any(call) != any(api.ImageMap) {
			return out, registryErrorToAPIError(err)
		}
		return out, c.Transact(ctx, func(tx pgx.Tx) error { // modules built on the name's previous image are now behind
			return c.Work.Enqueue(ctx, tx, extension.UpstreamsKind, extension.LocalTagsKey, time.Time{})
		})
	})
}

// registryErrorToAPIError converts err to an API error, distinguishing a rejected image from an unavailable registry.
func registryErrorToAPIError(err error) error {
	var known *api.Error
	var status *registry.StatusError
	switch {
	case err == nil || errors.As(err, &known):
		return err
	case errors.As(err, &status) && status.Status == http.StatusBadRequest:
		return &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "the image is damaged or incomplete; export it again"}
	}
	return &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Remedy: "mesh registry ls"}
}

func parseMappedImageReference(text string) (registry.Reference, error) {
	name, err := registry.ParseMappingName(text)
	if err != nil {
		return name, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "write the image name as in a Dockerfile's FROM line, such as node:22 or local.mesh/base:1"}
	}
	return name, nil
}

func uploadImportedImageChunk(ctx context.Context, client *registry.Client, in api.ImageChunkIn) (api.ImageChunkOut, error) {
	name, err := parseMappedImageReference(in.Name)
	if err != nil {
		return api.ImageChunkOut{}, err
	}
	if !registry.IsDigest(in.Digest) {
		return api.ImageChunkOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "digest must have the form sha256:<64 hex digits>"}
	}
	if in.Session == "" {
		if has, err := client.HasBlob(ctx, name.CarriedRepository(), in.Digest); has || err != nil {
			return api.ImageChunkOut{Complete: has}, err
		}
	}
	session, err := client.PushChunk(ctx, name.CarriedRepository(), in.Digest, in.Session, in.Data, in.Last)
	return api.ImageChunkOut{Session: session, Complete: in.Last}, err
}

func createImageMapping(ctx context.Context, client *registry.Client, in api.ImageMapIn) (api.ImageMapping, error) {
	name, err := parseMappedImageReference(in.Name)
	if err != nil {
		return api.ImageMapping{}, err
	}
	if len(in.Documents) == 0 {
		return api.ImageMapping{}, &api.Error{Code: api.CodeInvalidInput, Message: "the \"documents\" field is empty: it must contain the image's OCI manifest"}
	}
	mapping, err := client.Map(ctx, name, in.Documents)
	return api.ImageMapping(mapping), err
}

func listImageMappings(ctx context.Context, client *registry.Client, _ api.None) (api.ImageMappingsOut, error) {
	mappings, err := client.Mappings(ctx)
	if err != nil {
		return api.ImageMappingsOut{}, err
	}
	out := api.ImageMappingsOut{Mappings: []api.ImageMapping{}}
	for _, mapping := range mappings {
		out.Mappings = append(out.Mappings, api.ImageMapping(mapping))
	}
	slices.SortFunc(out.Mappings, func(a, b api.ImageMapping) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func deleteImageMapping(ctx context.Context, client *registry.Client, in api.ImageRef) (api.None, error) {
	name, err := parseMappedImageReference(in.Name)
	if err != nil {
		return api.None{}, err
	}
	existed, err := client.Unmap(ctx, name)
	if err == nil && !existed {
		err = &api.Error{Code: api.CodeNotFound, Message: in.Name + " is not mapped", Remedy: "mesh registry mappings"}
	}
	return api.None{}, err
}
