package host_test

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// onEachEngine runs a parallel test with a node on Docker and one on Podman.
func onEachEngine(t *testing.T, test func(t *testing.T, n *node)) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) { test(t, newNodeOn(t, address)) })
}

type jsonObject = map[string]any

// useImage builds a test image with the given OCI configuration and uses it for the node's containers. The
// image contains the files /app and /state/seed. It also defines a user named "web" (1000:2000), who owns
// /state.
func (n *node) useImage(config jsonObject) {
	n.t.Helper()
	var extra bytes.Buffer
	w := tar.NewWriter(&extra)
	for _, f := range [][2]string{{"etc/", ""}, {"etc/passwd", "root:x:0:0::/:\nweb:x:1000:2000::/:\n"}, {"state/", ""}, {"state/seed", "seeded\n"}} {
		check(n.t, w.WriteHeader(&tar.Header{Name: f[0], Mode: 0o755, Uid: 1000, Gid: 2000, Size: int64(len(f[1]))}))
		w.Write([]byte(f[1]))
	}
	check(n.t, w.Close())
	layout := n.t.TempDir()
	check(n.t, os.MkdirAll(filepath.Join(layout, "blobs", "sha256"), 0o755))
	const oci = "application/vnd.oci.image."
	blob := func(mediaType string, data []byte) jsonObject {
		digest := schema.Digest(data)
		check(n.t, os.WriteFile(filepath.Join(layout, "blobs", strings.Replace(digest, ":", "/", 1)), data, 0o644))
		return jsonObject{"mediaType": oci + mediaType, "digest": digest, "size": len(data)}
	}
	layers := []jsonObject{blob("layer.v1.tar", buildTar(n.t, map[string]string{"app*": appBinary(n.t)})), blob("layer.v1.tar", extra.Bytes())}
	config["Entrypoint"], config["Labels"] = []string{"/app"}, jsonObject{"test": n.name}
	manifest := blob("manifest.v1+json", encodeJSON(n.t, jsonObject{
		"schemaVersion": 2, "mediaType": oci + "manifest.v1+json", "layers": layers,
		"config": blob("config.v1+json", encodeJSON(n.t, jsonObject{
			"architecture": "amd64", "os": "linux", "config": config, "created": "2020-01-01T00:00:00Z",
			"rootfs": jsonObject{"type": "layers", "diff_ids": []any{layers[0]["digest"], layers[1]["digest"]}},
		})),
	}))
	check(n.t, os.WriteFile(filepath.Join(layout, "index.json"), encodeJSON(n.t, jsonObject{"schemaVersion": 2, "manifests": []jsonObject{manifest}}), 0o644))
	check(n.t, os.WriteFile(filepath.Join(layout, "oci-layout"), []byte(`{"imageLayoutVersion":"1.0.0"}`), 0o644))
	n.image = n.pushOCILayout("modules/app/configured", layout)
}

// appContainer declares a container of the test app. It has no network, which makes it start much faster.
func (n *node) appContainer(id string, command ...string) schema.Resource {
	return schema.Resource{ID: id, Type: schema.TypeContainer, Image: n.image, Command: command, Networks: []string{"none"}}
}

// execApp runs /app in a container and returns its output after the first line.
func (n *node) execApp(id string, args ...string) string {
	n.t.Helper()
	var out strings.Builder
	_, err := n.engine.Run(context.Background(), n.inspectContainer(id).ID, append([]string{"/app"}, args...), nil, &out, &out)
	check(n.t, err)
	_, rest, _ := strings.Cut(out.String(), "\n")
	return rest
}

// applyExpecting applies resources, and fails the test unless the outcome is wantOutcome and its cause
// contains wantCause.
func (n *node) applyExpecting(wantOutcome, wantCause string, resources ...schema.Resource) {
	n.t.Helper()
	if outcome, cause := n.apply(resources...); outcome != wantOutcome || !strings.Contains(cause, wantCause) {
		n.t.Fatalf("outcome = %s (%s), want %s (%s)", outcome, cause, wantOutcome, wantCause)
	}
}

func (n *node) engineClient() *client.Client {
	n.t.Helper()
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(n.t, err)
	n.t.Cleanup(func() { cli.Close() })
	return cli
}

// reportedInventory gets a report from the node's host, parses it as the controller would, and returns the
// inventory entry whose key is part.
func reportedInventory[T any](n *node, part string) (value T) {
	n.t.Helper()
	report, err := schema.ParseReport("report", encodeJSON(n.t, n.host.Report(context.Background())))
	check(n.t, err)
	check(n.t, json.Unmarshal(report.Inventory[part], &value))
	return value
}

func assertEqual[T any](t testing.TB, label string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s = %#v, want %#v", label, got, want)
	}
}

func assertContains(t testing.TB, label, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s = %q, want it to contain %q", label, got, want)
	}
}
