package builder_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/schema"
)

// writeRandom is a shell command with different output on every run, which shows whether a RUN step was
// cached.
const writeRandom = "cat /proc/sys/kernel/random/uuid > /random"

func TestLongRebuildReusesCachesAndTransfersOnlyChangedLayers(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	repo, job := commitImageModule(t, "", fromBusybox+"RUN "+writeRandom+"\n"+
		"RUN --mount=type=cache,target=/cache --mount=target=/src cat /src/file >> /cache/seen && cp /cache/seen /seen\n", "file", "a")
	random := r.pullImage(r.mustBuild(job)).files["random"]

	var uploads atomic.Int32
	counting := newRegistryProxy(t, r.registry)
	counting.countdown.Store(1 << 40)
	counting.intercept = func(_ http.ResponseWriter, request *http.Request) bool {
		if request.Method == http.MethodPut && strings.Contains(request.URL.Path, "/m/i/blobs/") {
			uploads.Add(1)
		}
		return false
	}
	r.Registry = counting.client
	repo.Write("file", "b")
	repo.Commit("change one file")
	second := r.mustBuild(job)
	r.pullImage(second).assertFiles(t, map[string]string{"random": random, "seen": "ab"})
	if compressed := strings.Count(second.Log, "compressing"); compressed != 1 || uploads.Load() != 2 {
		t.Errorf("compressed %d layers and uploaded %d blobs, want 1 layer, and that and the config", compressed, uploads.Load())
	}

	r.registry.Empty(t)
	r.importToolchainImage(sampleProject{makeImage: carried.Busybox})
	r.pullImage(r.mustBuild(job)).assertFiles(t, map[string]string{"random": random})

	job.NoCache, job.Current = true, currentManifest(second)
	if files := r.pullImage(r.mustBuild(job)).files; files["random"] == random || files["seen"] != "b" {
		t.Errorf("without the cache: random = %s, seen = %q; want a new value and \"b\"", files["random"], files["seen"])
	}
}

// A changed source file must have a newer timestamp than the files in a cache mount, or make and cargo would
// reuse stale output.
func TestChangedSourceIsNewerThanCachedOutput(t *testing.T) {
	t.Parallel()
	newImageRig(t).mustBuild(newImageBuildJob(t, "", fromBusybox+"COPY file /\n"+
		"RUN --mount=type=cache,target=/cache touch -d 2020-01-01 /cache/output && test /file -nt /cache/output\n", "file", t.Name()))
}

func TestRepositoriesShareNeitherCachesNorSecrets(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	const fields = `"secrets": ["token"], "args": {"BUILDKIT_CACHE_MOUNT_NS": "shared"}`
	const dockerfile = fromBusybox + "RUN " + writeRandom + "\n" +
		"RUN --mount=type=cache,id=../shared,target=/cache --mount=type=secret,id=token cat /run/secrets/token >> /cache/seen && cp /cache/seen /seen\n"
	randoms := map[string]bool{}
	for _, token := range []string{"first-token", "second-token"} {
		image := r.pullImage(r.mustBuild(r.grantSecrets(newImageBuildJob(t, fields, dockerfile), map[string][]byte{"token": []byte(token)})))
		image.assertFiles(t, map[string]string{"seen": token})
		randoms[image.files["random"]] = true
	}
	if len(randoms) != 2 {
		t.Error("the second repository received the first one's cached layer")
	}
	result := r.mustFail(newImageBuildJob(t, fields, dockerfile), schema.OutcomeFailed, builder.ReasonSecretMissing)
	assertContains(t, "remedy", result.Error.Remedy, "mesh repo secret set", "token")
}

func TestSecretsAndSettingsAppearInNoLayerOrLog(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	bundle := filepath.Join(t.TempDir(), "ca.crt")
	noError(t, os.WriteFile(bundle, []byte("canary-ca"), 0o600))
	r.Network = builder.Network{
		Enabled: true, Proxy: "http://user:canary-proxy@proxy.invalid", CABundle: bundle,
		Mirrors: map[string]string{"go": "https://go.invalid", "node": "https://npm.invalid", "rust": "sparse+https://crates.invalid/"},
	}
	job := r.grantSecrets(newImageBuildJob(t, `"secrets": ["token", "npmrc"]`, fromBusybox+`ENV GOPROXY=off
RUN --mount=type=secret,id=token,env=TOKEN --mount=type=secret,id=npmrc --mount=type=secret,id=unlisted <<END
set -e
echo "token $TOKEN"; echo "${TOKEN}" >&2
cat /run/secrets/npmrc; cut -d= -f2 /run/secrets/npmrc
test ! -e /run/secrets/unlisted
END
USER 7
RUN env && cat /.cargo/config.toml $APT_CONFIG && grep -q ca $NODE_EXTRA_CA_CERTS
`), map[string][]byte{"token": []byte("canary-token\n"), "npmrc": []byte("a=b\r\n_authToken=canary-npm\n"), "unlisted": []byte("canary-unlisted")})

	var live strings.Builder
	result := r.Build(t.Context(), job, func(p schema.Progress) { live.WriteString(p.Line + "\n") })
	if result.Error != nil {
		t.Fatalf("%+v\n%s", result.Error, result.Log)
	}
	assertContains(t, "log", result.Log, "token [redacted]", "GOPROXY=off", "npm_config_registry=https://npm.invalid", "crates.invalid", "proxy.invalid")
	documents, err := json.Marshal([]any{result, r.verifyProvenance(result)})
	noError(t, err)
	image := r.pullImage(result)
	for where, text := range map[string]string{"live log": live.String(), "result or provenance": string(documents), "image": image.all.String()} {
		if strings.Contains(text, "canary-") {
			t.Errorf("the %s contains a canary", where)
		}
	}
	if strings.Contains(image.all.String(), ".invalid") || image.headers[".cargo"] != nil {
		t.Error("the image contains a network setting")
	}
}
