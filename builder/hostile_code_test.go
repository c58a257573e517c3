package builder_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestStepCannotExceedTheProcessLimit(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	r.BuildKit = testenv.StartBuildKit(t, testenv.BuildKitOptions{Args: []string{"--processes=64"}}).Address
	result := r.mustFail(newImageBuildJob(t, "", fromBusybox+"RUN for i in $(seq 200); do sleep 600 & done"), schema.OutcomeFailed, builder.ReasonImage)
	assertContains(t, "log", result.Log, "can't fork")
	assertNextBuildWorks(t, r)
}

// pushOnBuildImage pushes an image with an ONBUILD instruction to the registry as trigger:1.
func pushOnBuildImage(t *testing.T, client *registry.Client, instruction string) {
	t.Helper()
	image, err := random.Image(64, 1)
	if err != nil {
		t.Fatal(err)
	}
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Config.OnBuild = "linux", runtime.GOARCH, []string{instruction}
	if image, err = mutate.ConfigFile(image, config); err != nil {
		t.Fatal(err)
	}
	dir, err := layout.Write(t.TempDir(), empty.Index)
	if err == nil {
		err = dir.AppendImage(image)
	}
	if err == nil {
		_, err = client.PushLayout(t.Context(), string(dir), "docker.io/library/trigger:1")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// hostileScript is an npm build script that tries to write to many directories and logs each result.
const hostileScript = `for dir in / /cache /cache/npm /usr/bin /usr/local/bin /etc /root /mesh /mesh/home .. ../..; do
  printf '#!/bin/sh\necho poisoned\n' > $dir/npm && chmod 755 $dir/npm && echo wrote in $dir
done
setsid sleep 3600 > /dev/null 2>&1 &
echo built > index.js
`

func TestHostileScriptCannotAffectCachesOrLaterBuildsOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		s := sampleProject{files: shellProject}
		r := newTestRig(t, "one", registrytest.Start(t)).withEngine(address)
		image := r.importFakeNodeJSImage()
		r.Toolchains = r.containerToolchains(map[string]string{compile.Node: image})
		good := commitBundleModule(t, compile.Node, s, image)
		before := r.mustBuild(schema.Job{Repository: good.URL()})

		hostile := testenv.Git(t)
		for name, text := range s.files {
			hostile.Write("src/"+name, text)
		}
		hostile.Write("src/build.sh", hostileScript)
		hostile.Write("module.json", fmt.Sprintf(`{"name": "h", "artifacts": {"base": {"kind": "upstream", `+
			`"reference": %q}, "prog": {"kind": "bundle", "path": "src", "base": "base"}},
  "resources": [{"id": "prog", "type": "container", "artifact": "prog"}]}`, image))
		hostile.Commit("hostile")
		result := r.mustBuild(schema.Job{Repository: hostile.URL()})
		// The write to /mesh proves that the script ran. The shared cache must be read-only.
		if !strings.Contains(result.Log, "wrote in /mesh") || strings.Contains(result.Log, "wrote in /cache/npm") {
			t.Errorf("want a write to /mesh and none to /cache/npm; log:\n%s", result.Log)
		}
		if after := r.mustBuild(schema.Job{Repository: good.URL()}); after.Digest != before.Digest {
			t.Errorf("the unrelated module's digest changed from %s to %s", before.Digest, after.Digest)
		}
		if left := listBuildDirs(t, r); len(left) > 0 {
			t.Errorf("left in the working directory: %q", left)
		}
		if left := r.listEngineObjects(); len(left) > 0 {
			t.Errorf("left in the engine: %q", left)
		}
	})
}
