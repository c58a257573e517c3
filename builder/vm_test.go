package builder_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// buildFakeQEMU publishes a module mesh-qemu whose mesh-vm is a text file with the given content.
func (r *testRig) buildFakeQEMU(supervisor string) {
	r.t.Helper()
	repo := testenv.Git(r.t)
	repo.Write("module.json", `{"name": "mesh-qemu", "artifacts": {"supervisor-2": {"kind": "archive", "path": "program"}, "image": {"kind": "upstream",
		"reference": "`+r.importImage("local.mesh/debian:1", []archive.Entry{archive.Text("usr/bin/qemu", "")}, "linux/amd64")+`"}}}`)
	repo.Write("program/mesh-vm", supervisor)
	repo.Commit("qemu")
	r.mustBuild(schema.Job{Repository: repo.URL()})
}

func vmFields(fields string) string {
	return `"own-secrets": {"key": {}}, "resources": [{"id": "vm", "type": "vm", "artifact": "os", "cloud-init": "user-data.yaml"` + fields + `}]`
}

func TestVMBecomesAContainerOnQEMU(t *testing.T) {
	t.Parallel()
	const userData = "#cloud-config\npassword: ${secret.key}\n"
	r := newCrossRig(t)
	job := r.newDiskJob(vmFields(`, "cpus": 2, "routes": [{"host": "a.example.org", "port": 80}]`), userData, archive.Text("disk/os.raw", rawDisk))
	assertContains(t, "remedy", r.mustFail(job, schema.OutcomeFailed, builder.ReasonUnpublished).Error.Remedy, "mesh build mesh-qemu")
	r.buildFakeQEMU("one")
	result := r.mustBuild(job)
	manifest, container := result.Manifest, result.Manifest.Resources[0]
	want := vm.Config{
		Hostname: "m", Image: "/disk/os.raw", Format: "raw", Digest: schema.Digest([]byte(rawDisk)), CPUs: 2, Memory: 1 << 30, Agent: true, Persistent: true, TCP: []int{80},
	}
	if got, _ := vm.ConfigOf(container); !reflect.DeepEqual(got, want) || string(container.Files[0].Data) != userData {
		t.Errorf("config = %+v, files = %+v; want %+v and the user data", got, container.Files, want)
	}
	if *container.Files[1].Content != "${secret.key}" || container.Env[schema.EnvVMConfigPrefix] == "" {
		t.Errorf("files = %+v, env = %q; want a file with the secret, and a prefix for the config", container.Files, container.Env)
	}
	if want := []schema.Mount{{Volume: "vm.vm", Target: vm.DataDir}}; !slices.Equal(container.Mounts, want) {
		t.Errorf("mounts = %+v, want the disk in the volume %+v", container.Mounts, want)
	}
	if want := []string{"container-runtime", "virtual-machines", "kvm"}; !slices.Equal(manifest.Capabilities, want) {
		t.Errorf("capabilities = %q, want %q", manifest.Capabilities, want)
	}
	digest := manifest.Artifacts["os-vm"].Digest
	if image, err := r.client.ReadImage(t.Context(), "modules/m/os-vm", digest, "linux/amd64"); len(image.Layers) != 3 {
		t.Errorf("layers = %+v, %v; want QEMU, the disk and mesh-vm", image.Layers, err)
	}

	job.Current = &schema.CurrentManifest{Digest: result.Digest, Tree: result.Tree, Recipe: manifest.Recipe}
	if got := r.build(job); got.Outcome != schema.OutcomeUnchanged {
		t.Errorf("outcome of a second build = %s, %+v; want unchanged", got.Outcome, got.Error)
	}
	r.buildFakeQEMU("two")
	if got := r.mustBuild(job).Manifest.Artifacts["os-vm"].Digest; got == digest {
		t.Errorf("image after a change of mesh-vm = %s, want another", got)
	}
}

func TestInvalidVMIsRefused(t *testing.T) {
	t.Parallel()
	r := newCrossRig(t)
	r.buildFakeQEMU("one")
	raw := []archive.Entry{archive.Text("disk/os.raw", rawDisk)}
	for want, c := range map[string]struct {
		fields, userData string
		files            []archive.Entry
	}{
		"backing file":                                 {"", "", []archive.Entry{archive.Text("disk/os.qcow2", diskWithBacking)}},
		"smaller than its image":                       {`, "disk": 1048576`, "", []archive.Entry{archive.Text("disk/os.raw", fmt.Sprintf("%s%2000000s", rawDisk, ""))}},
		`also changes "/etc/passwd"`:                   {"", "", append(slices.Clip(raw), archive.Text("etc/passwd", ""))},
		"reserved for mesh ssh":                        {`, "ports": [{"container": 65022}]`, "", raw},
		"user-data.yaml:2: ${HOME}: the module has no": {"", "runcmd: ['echo ${HOME}']", raw},
		"such as 2147483648":                           {`, "memory": 2048`, "", raw},
		"would always pass":                            {`, "health": {"tcp": "127.0.0.1:80"}`, "", raw},
		"cannot run a command in a VM":                 {`, "health": {"exec": ["true"]}`, "", raw},
		`only to a VM with "sandbox"`:                  {`, "network": "outbound"`, "", raw},
		"does not apply to a sandbox's template":       {`, "sandbox": {}, "root": "persistent"`, "", raw},
	} {
		job := r.newDiskJob(vmFields(c.fields), "#cloud-config\n"+c.userData, c.files...)
		assertContains(t, "error", r.mustFail(job, schema.OutcomeFailed, builder.ReasonInvalidModule).Error.Message, want)
	}
}
