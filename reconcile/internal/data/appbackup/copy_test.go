package appbackup

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestUploadGoesOnlyWhereDataLasts(t *testing.T) {
	manifest := schema.Manifest{Resources: []schema.Resource{
		{ID: "web", Type: schema.TypeContainer, Tmpfs: []string{"/data/tmp:size=1m"}, Mounts: []schema.Mount{
			{Volume: "files", Target: "/data"}, {Volume: "cache", Target: "/cache", Disposable: true}, {Volume: "files", Target: "/public", ReadOnly: true},
			{Source: "/srv/shop/web", Target: "/own"},
		}},
		{ID: "worker", Type: schema.TypeContainer, Mounts: []schema.Mount{{Volume: "files", Target: "/data"}, {Source: "/srv/shop", Target: "/own"}}},
	}}
	data := []api.BackupPart{{Kind: api.PartVolume, Name: "files"}, {Kind: api.PartVolume, Name: "worker:/spool"}, {Kind: api.PartPath, Name: "/srv/shop"}}
	const lost = "a deploy could lose"
	for destination, want := range map[string]string{
		":/data/a/b": "shop/web files a/b []", ":/data/": "shop/web files . [tmp]", ":/spool/a": "shop/worker worker:/spool a []",
		"web:/own/a": "shop/web /srv/shop web/a []", ":/own": "several containers", "db:/data": "no container db",
		":/": lost, ":/database": lost, ":/data/../etc": lost, ":/cache": lost, ":/public": lost, "web:/data/tmp/a": lost, "web:/spool": lost,
	} {
		resource, path, _ := strings.Cut(destination, ":")
		grant, err := locateCopy(api.TunnelCopyIn{Module: "shop", Resource: resource, Path: path, Upload: true}, manifest, data)
		got := fmt.Sprint(err)
		if c := grant.Copy; err == nil {
			got = fmt.Sprintln(grant.Resource, c.Volume+c.Source, c.Within, c.Covered)
		}
		if !strings.Contains(got, want) {
			t.Errorf("upload to %s: got %q, want %q", destination, got, want)
		}
	}
}

func TestDownloadNamesTheNestedData(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", func(manifest *schema.Manifest) {
		manifest.Resources[0].Mounts = []schema.Mount{{Volume: "files", Target: "/data"}, {Volume: "photos", Target: "/data/photos"}}
		manifest.Resources[0].Tmpfs = []string{"/data/photos/tmp"}
	}))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)})
	for path, want := range map[string][]command.FileCopy{
		"/data":        {{Path: "/data/photos", Volume: "photos", Within: "."}},
		"/data/photos": nil,
	} {
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			_, grant, err := PlanCopy(ctx, tx, api.TunnelCopyIn{Module: "shop", Path: path})
			if err != nil {
				return err
			}
			if got := grant.Copy.Nested; !reflect.DeepEqual(got, want) {
				t.Errorf("data below %s = %+v, want %+v", path, got, want)
			}
			return nil
		})
	}
}
