package host_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestContainerFieldsTakeEffectOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		cli, err := client.New(client.WithHost(address))
		check(t, err)
		t.Cleanup(func() { _ = cli.Close() })
		port := testenv.FreePort(t)
		config := schema.Resource{ID: "m/env", Type: schema.TypeFile, Path: "/etc/mesh/m/env", Content: new("# of the file\nFILE=1\nBOTH=file\n")}
		all := schema.Resource{
			ID: "m/c", Type: schema.TypeContainer, After: []string{"m/env"}, Image: n.image, Entrypoint: []string{"/app"}, Command: []string{"run", "word"},
			Env: map[string]string{"BOTH": "env"}, EnvFiles: []string{"/etc/mesh/m/env"},
			Mounts:   []schema.Mount{{Source: "/etc/mesh/m", Target: "/config", ReadOnly: true}},
			Ports:    []schema.Port{{Container: 80, Host: port, Address: "127.0.0.1"}, {Container: 53, Host: port, Protocol: "udp"}},
			Networks: []string{"inner", "outer"}, Devices: []string{"/dev/null:/dev/nothing"},
			Limits: &schema.Limits{Memory: 64 << 20, CPUs: 0.5, PIDs: 50}, User: "65534:65534", Capabilities: []string{"NET_ADMIN"},
			ReadOnly: true, Restart: "on-failure", StopSignal: "SIGINT", StopTimeout: 3,
			Health: &schema.Health{Exec: []string{"/app", "test", "/config/env"}}, Labels: map[string]string{"team": "web"},
		}
		n.mustApply(config, all)
		found, err := cli.ContainerInspect(t.Context(), n.inspectContainer("m/c").ID, client.ContainerInspectOptions{})
		check(t, err)
		in := found.Container
		network := func(name string) bool { return in.NetworkSettings.Networks["mesh."+n.name+"."+name] != nil }
		fields := map[string]struct{ got, want any }{
			"image":        {digestOf(in.Config.Image), digestOf(n.image)},
			"entrypoint":   {in.Config.Entrypoint, []string{"/app"}},
			"command":      {in.Config.Cmd, []string{"run", "word"}},
			"env":          {lastEnvEntry(in.Config.Env, "BOTH="), "BOTH=env"},
			"env-files":    {lastEnvEntry(in.Config.Env, "FILE="), "FILE=1"},
			"mounts":       {formatMounts(in), []string{n.localPath("/etc/mesh/m") + " /config false"}},
			"ports":        {formatPortBindings(in), []string{fmt.Sprintf("127.0.0.1:%d 80/tcp", port), fmt.Sprintf(":%d 53/udp", port)}},
			"networks":     {[]bool{network("inner"), network("outer"), len(in.NetworkSettings.Networks) == 2}, []bool{true, true, true}},
			"devices":      {formatDevices(in), []string{"/dev/null /dev/nothing"}},
			"limits":       {[]int64{in.HostConfig.Memory, cpuLimitMillicores(in), *in.HostConfig.PidsLimit}, []int64{64 << 20, 500, 50}},
			"user":         {in.Config.User, "65534:65534"},
			"capabilities": {strings.TrimPrefix(strings.Join(in.HostConfig.CapAdd, " "), "CAP_"), "NET_ADMIN"},
			"read-only":    {in.HostConfig.ReadonlyRootfs, true},
			"restart":      {in.HostConfig.RestartPolicy.Name, container.RestartPolicyOnFailure},
			"stop-signal":  {signalName(in.Config.StopSignal), "SIGINT"},
			"stop-timeout": {*in.Config.StopTimeout, 3},
			"labels":       {in.Config.Labels["team"] + " " + in.Config.Labels[engine.LabelID], "web c"},
			// The phase is "running" only if the health check passed, which shows that the container's user
			// can see the mounted file.
			"health": {n.resourceStatus("m/c").Phase, "running"},
		}
		for field, value := range fields {
			if fmt.Sprint(value.got) != fmt.Sprint(value.want) {
				t.Errorf("%s = %v, want %v", field, value.got, value.want)
			}
		}
		var declared map[string]any
		check(t, json.Unmarshal(encodeJSON(t, all), &declared))
		for field := range declared {
			if _, checked := fields[field]; !checked && !slices.Contains([]string{"id", "type", "after"}, field) {
				t.Errorf("field %s is declared but not checked", field)
			}
		}
	})
}

// digestOf returns the digest of an image reference. Tests compare digests, because Podman may report any of
// an image's names.
func digestOf(image string) string {
	_, digest, _ := strings.Cut(image, "@")
	return digest
}

// lastEnvEntry returns the last entry with a prefix, which is the one that takes effect.
func lastEnvEntry(env []string, prefix string) string {
	found := ""
	for _, variable := range env {
		if strings.HasPrefix(variable, prefix) {
			found = variable
		}
	}
	return found
}

// signalName converts a signal number, as Podman reports it, to a name such as SIGTERM. Names are returned
// unchanged.
func signalName(signal string) string {
	if number, err := strconv.Atoi(signal); err == nil {
		return unix.SignalName(syscall.Signal(number))
	}
	return signal
}

func formatMounts(in container.InspectResponse) []string {
	var all []string
	for _, m := range in.Mounts {
		all = append(all, fmt.Sprint(m.Source, " ", m.Destination, " ", m.RW))
	}
	return all
}

func formatPortBindings(in container.InspectResponse) []string {
	var all []string
	for port, bindings := range in.HostConfig.PortBindings {
		for _, binding := range bindings {
			address := ""
			if binding.HostIP.IsValid() && !binding.HostIP.IsUnspecified() {
				address = binding.HostIP.String()
			}
			all = append(all, fmt.Sprintf("%s:%s %s", address, binding.HostPort, port))
		}
	}
	slices.Sort(all)
	return all
}

func formatDevices(in container.InspectResponse) []string {
	seen := map[string]bool{}
	for _, d := range in.HostConfig.Devices {
		seen[d.PathOnHost+" "+d.PathInContainer] = true
	}
	return slices.Sorted(maps.Keys(seen))
}

// cpuLimitMillicores returns the CPU limit, which Podman reports as a quota.
func cpuLimitMillicores(in container.InspectResponse) int64 {
	if in.HostConfig.NanoCPUs > 0 {
		return in.HostConfig.NanoCPUs / 1e6
	}
	return in.HostConfig.CPUQuota * 1000 / max(1, in.HostConfig.CPUPeriod)
}

// A module declares both an env-file and a container that reads it. The host plans the container before the
// file exists. It must not mistake the file's creation for a change and recreate the container.
func TestDeclaredEnvFileRecreatesContainerOnlyOnChange(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	declare := func(value string) string {
		n.mustApply(
			schema.Resource{ID: "m/env", Type: schema.TypeFile, Path: "/etc/mesh/m/env", Content: new("VALUE=" + value + "\n")},
			schema.Resource{ID: "m/c", Type: schema.TypeContainer, After: []string{"m/env"}, Image: n.image, Command: []string{"run"},
				EnvFiles: []string{"/etc/mesh/m/env"}},
		)
		return n.inspectContainer("m/c").ID
	}
	first := declare("one")
	if n.converge(); n.inspectContainer("m/c").ID != first {
		t.Error("the container was recreated although nothing changed")
	}
	if next := declare("two"); next == first {
		t.Error("changing the env-file did not recreate the container")
	} else if n.converge(); n.inspectContainer("m/c").ID != next {
		t.Error("the container was recreated twice for one change")
	}
}
