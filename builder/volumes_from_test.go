package builder_test

import (
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestVolumesFromMustCoverTheVolumesOfTheImage(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "m", "compose": {"files": ["compose.yaml"]}}`)
	repo.Write("Dockerfile", fromBusybox+"VOLUME /html /uploads/")
	withMounts := func(mounts string) schema.Job {
		repo.Write("compose.yaml", "services: {app: {build: ., volumes: ["+mounts+"]}, web: {build: ., volumes_from: ['app:ro']}}\nvolumes: {html: , uploads: }")
		repo.Commit("other mounts")
		return schema.Job{Repository: repo.URL()}
	}

	failed := r.mustFail(withMounts("'html:/html'"), schema.OutcomeFailed, builder.ReasonInvalidModule)
	assertContains(t, "message", failed.Error.Message, "services.web.volumes_from: it would lack /uploads, which only the image of app declares")
	r.mustBuild(withMounts("'html:/html', 'uploads:/uploads'"))
}
