package appbackup

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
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

func TestDownloadFromAStoppedModuleLacksNoNestedData(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", func(manifest *schema.Manifest) {
		manifest.Resources[0].Mounts = []schema.Mount{{Volume: "files", Target: "/data"}, {Volume: "photos", Target: "/data/photos"}}
		manifest.Resources[0].Tmpfs = []string{"/data/photos/tmp"}
	}))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	download := func(path string) (err error) {
		m.inTx(func(ctx context.Context, tx pgx.Tx) error {
			_, _, err = PlanCopy(ctx, tx, api.TunnelCopyIn{Module: "shop", Path: path})
			return nil
		})
		return err
	}
	m.check(download("/data"))

	m.release(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)})
	m.check(download("/data/photos"))
	if err, want := download("/data"), "would lack /data/photos"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
