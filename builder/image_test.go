package builder_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestImageSupportsCurrentDockerfileSyntax(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	result := r.mustBuild(newImageBuildJob(t, `"target": "serve", "args": {"VERSION": "v1.2.3"}`, `# syntax=docker/dockerfile:1
ARG BASE
FROM ${BASE:-`+carried.BusyboxReference+`} AS serve
ARG VERSION
ENV STAGE=serve SHORT=${VERSION#v} DASHED=${VERSION//./-} GIVEN=${VERSION:+yes}
RUN <<END
echo made > /heredoc
echo $SHORT $DASHED $GIVEN > /expanded
END
COPY <<END /inline
version $VERSION
END
RUN --mount=type=cache,target=/cache --mount=type=tmpfs,target=/scratch --mount=source=start.sh,target=/bound cat /bound > /mounted
COPY --link --chmod=750 --chown=7:8 start.sh /start.sh
COPY . /context
USER 7
RUN test "$(id -u)" = 7
HEALTHCHECK CMD ["/start.sh"]

FROM unused.invalid/image AS unused
FROM serve AS tools
ENV STAGE=tools
`, "start.sh", "echo started", ".dockerignore", "log/*", "log/old", ""))
	image := r.pullImage(result)
	image.assertFiles(t, map[string]string{
		"heredoc": "made", "expanded": "1.2.3 v1-2-3 yes", "inline": "version v1.2.3", "mounted": "echo started", "context/log": "",
	})
	if h := image.headers["start.sh"]; h.Mode&0o777 != 0o750 || h.Uid != 7 || h.Gid != 8 {
		t.Errorf("start.sh has mode %o and owner %d:%d, want 750 and 7:8", h.Mode, h.Uid, h.Gid)
	}
	for _, name := range []string{"context/log/old", "cache", "bound", "dev/mesh"} {
		if image.headers[name] != nil {
			t.Errorf("the image contains /%s", name)
		}
	}
	if config := image.config.Config; !slices.Contains(config.Env, "STAGE=serve") || config.Healthcheck == nil {
		t.Errorf("config = %+v, want stage serve with a health check", config)
	}

	kept, err := r.client.KeepBase(t.Context(), carried.BusyboxReference, nil)
	noError(t, err)
	base, err := r.client.ReadImage(t.Context(), kept.Repository, kept.Digest, platform)
	noError(t, err)
	if got, want := result.Manifest.Artifacts["i"].Bases, map[string]string{carried.BusyboxReference: kept.Upstream}; !maps.Equal(got, want) {
		t.Errorf("bases = %v, want %v", got, want)
	}
	for i, layer := range image.manifest.Layers {
		if (i < len(base.Layers) && layer.Digest.String() != base.Layers[i].Digest) || (i >= len(base.Layers) && layer.MediaType != types.OCILayer) {
			t.Errorf("layer %d = %+v, want the base's layer or a compressed one", i, layer)
		}
	}
}

func TestLongImageWithoutNetworkIsReproducible(t *testing.T) {
	t.Parallel()
	const steps = fromBusybox + "WORKDIR /srv\nCOPY file .\nRUN stat -c %Y file > time && ln time twice && ln -s time link && chown 1:2 time\n" +
		"RUN rm twice /bin/vi\nRUN true\nCOPY --link file /linked\n"
	warm, cold := newImageRig(t), newImageRig(t)
	cold.BuildKit = testenv.StartBuildKit(t, testenv.BuildKitOptions{}).Address
	warm.Network = builder.Network{Enabled: true, Proxy: "http://proxy.invalid"}
	warm.mustBuild(newImageBuildJob(t, "", steps, "file", t.Name())) // warm the cache; the timestamp of the file copied here must not affect the builds below

	job := newImageBuildJob(t, `"network": "none"`, steps, "file", t.Name())
	want := cold.mustBuild(job)
	for _, state := range []string{"first", "cached"} {
		if got := warm.mustBuild(job); got.Digest != want.Digest {
			t.Errorf("%s build = %+v, want %+v", state, warm.pullImage(got).config, cold.pullImage(want).config)
		}
	}
	if got := cold.verifyProvenance(want).Predicate.BuildDefinition.InternalParameters; got.Network || !strings.HasPrefix(got.Engine, "BuildKit ") {
		t.Errorf("provenance = %+v, want BuildKit and no network", got)
	}
}

func TestLongImageForSeveralPlatforms(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	const platforms = `"platforms": ["linux/arm64", "linux/amd64"]`
	job := newImageBuildJob(t, platforms, "FROM --platform=$BUILDPLATFORM "+carried.BusyboxReference+" AS build\nARG TARGETARCH\n"+
		"RUN echo $TARGETARCH > /arch && "+writeRandom+"\nFROM scratch\nCOPY --from=build /arch /random /\n")
	job.Verify = true
	result := r.mustBuild(job)
	for _, arch := range []string{"amd64", "arm64"} {
		r.pullPlatform(result, "linux/"+arch).assertFiles(t, map[string]string{"arch": arch})
	}
	assertContains(t, "difference", result.Reproducible["i"].Difference, "linux/amd64: layer 1: random")

	result = r.mustFail(newImageBuildJob(t, platforms, fromBusybox), schema.OutcomeFailed, builder.ReasonDockerfile)
	assertContains(t, "message", result.Error.Message, "the base image is for "+platform)
}

func TestImageWithoutNewLayers(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	for _, dockerfile := range []string{"FROM scratch\n", fromBusybox} {
		if got := r.pullImage(r.mustBuild(newImageBuildJob(t, "", dockerfile+"USER 7\n"))).config.Config.User; got != "7" {
			t.Errorf("%q: user = %q, want 7", dockerfile, got)
		}
	}
}

func TestInputsJoinTheBuildAndTheTreeHash(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	repo := testenv.Git(t)
	const module = `{"name": "m", %s "artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile", "context": %q}},
		"resources": [{"id": "app", "type": "container", "artifact": "i", "files": [{"target": "/app.conf", "source": "app.conf"}]}]}`
	repo.Write("shared/a.txt", "a")
	repo.Write("mono/app.conf", "${literal}\xff")
	repo.Write("mono/Dockerfile", "FROM scratch\nCOPY shared/ /shared/\nCOPY . /all\n")
	noError(t, os.Symlink("../shared", filepath.Join(repo.Dir, "mono/shared")))
	commit := func(name, content string) schema.Job {
		repo.Write(name, content)
		repo.Commit("change " + name)
		return schema.Job{Repository: repo.URL(), Path: "mono"}
	}
	refused := r.mustFail(commit("mono/module.json", fmt.Sprintf(module, "", ".")), schema.OutcomeFailed, builder.ReasonArchive)
	assertContains(t, "remedy", refused.Error.Remedy, `"inputs"`)

	first := r.mustBuild(commit("mono/module.json", fmt.Sprintf(module, `"inputs": ["shared"],`, ".")))
	r.pullImage(first).assertFiles(t, map[string]string{"shared/a.txt": "a"})
	if file := first.Manifest.Resources[0].Files[0]; string(file.Data) != "${literal}\xff" || file.Source != "" {
		t.Errorf("container file = %+v, want its source inlined", file)
	}
	if got := r.mustBuild(commit("other/file", "unrelated")).Tree; got != first.Tree {
		t.Errorf("tree after an unrelated change = %s, want %s", got, first.Tree)
	}
	changed := r.mustBuild(commit("shared/a.txt", "b"))
	r.pullImage(changed).assertFiles(t, map[string]string{"shared/a.txt": "b"})
	if changed.Tree == first.Tree {
		t.Error("changing an input did not change the tree hash")
	}

	image := r.pullImage(r.mustBuild(commit("mono/module.json", fmt.Sprintf(module, `"inputs": ["shared"],`, ".."))))
	image.assertFiles(t, map[string]string{"all/shared/a.txt": "b", "all/mono/shared": ""})
	if image.headers["all/other"] != nil {
		t.Error("the context contains a directory that is not an input")
	}
}
