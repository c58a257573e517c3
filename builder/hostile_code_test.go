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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestStepCannotExceedTheProcessLimit(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	r.BuildKit = testenv.StartBuildKit(t, testenv.BuildKitOptions{Args: []string{"--processes=64"}}).Address
	result := r.failed(imageJob(t, "", fromBusybox+"RUN for i in $(seq 200); do sleep 600 & done"), schema.OutcomeFailed, builder.ReasonImage)
	wantContains(t, "log", result.Log, "can't fork")
	wantNextBuildWorks(t, r)
}

// carryTrigger carries in an image that adds an instruction to what is built on it.
func carryTrigger(t *testing.T, client *registry.Client, instruction string) {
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

// hostileScript is the build script of a package. It writes wherever it may, and says where.
const hostileScript = `const fs = require("fs"), path = require("path"), child = require("child_process");
for (const dir of ["/", "/cache", "/cache/npm", "/usr/bin", "/usr/local/bin", "/etc", "/root", "/mesh", "/mesh/home", "..", "../.."]) {
  try {
    fs.writeFileSync(path.join(dir, "npm"), "#!/bin/sh\necho poisoned\n", {mode: 0o755});
    console.log("wrote in", dir);
  } catch (e) {
    console.log("refused in", dir, e.code);
  }
}
child.spawn("sleep", ["3600"], {detached: true, stdio: "ignore"}).unref();
fs.mkdirSync("dist", {recursive: true});
fs.writeFileSync("dist/index.js", "console.log('built')");
`

func TestAHostilePackageScriptReachesNeitherCachesNorTheNextBuild(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		s := samples(t)[compile.Node]
		r := newRig(t, "one", registrytest.Start(t)).withEngine(address)
		image := r.carry(s)
		r.Toolchains = r.containers(map[string]string{compile.Node: image})
		good := writeBundle(t, compile.Node, s, image)
		before := r.built(schema.Job{Repository: good.URL()})

		hostile := testenv.Git(t)
		for name, text := range s.files {
			hostile.Write("src/"+name, text)
		}
		hostile.Write("src/build.js", hostileScript)
		hostile.Write("module.json", fmt.Sprintf(`{"name": "h", "artifacts": {"base": {"kind": "upstream", "reference": %q}, "prog": {"kind": "bundle", "path": "src", "base": "base"}},
  "resources": [{"id": "prog", "type": "container", "artifact": "prog"}]}`, image))
		hostile.Commit("hostile")
		result := r.built(schema.Job{Repository: hostile.URL()})
		// Somewhere it could write, or the script did not run; but never where others read.
		if !strings.Contains(result.Log, "wrote in /mesh") || strings.Contains(result.Log, "wrote in /cache/npm") {
			t.Errorf("the script says:\n%s", result.Log)
		}
		if after := r.built(schema.Job{Repository: good.URL()}); after.Digest != before.Digest {
			t.Errorf("its neighbour was %s and is %s", before.Digest, after.Digest)
		}
		if left := inWork(t, r); len(left) > 0 {
			t.Errorf("left in the working directory: %q", left)
		}
		if left := r.inEngine(); len(left) > 0 {
			t.Errorf("left in the engine: %q", left)
		}
	})
}
