package host

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// newFakeRoot writes files, keyed by absolute path, under a temporary root directory.
func newFakeRoot(t *testing.T, files map[string]string) (root string) {
	t.Helper()
	root = t.TempDir()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(root+name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(root+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestDiscoverDevicesReadsSysfsAttributes(t *testing.T) {
	t.Parallel()
	root := newFakeRoot(t, map[string]string{
		"/dev/dri/renderD128": "", "/dev/dri/card0": "", "/dev/net/tun": "", "/dev/null": "", "/dev/nvidiactl": "", "/dev/nvidia0": "",
		"/sys/class/drm/renderD128/device/vendor": "0x8086\n", "/sys/class/drm/renderD128/device/device": "0x46a6\n",
	})
	got, err := json.Marshal(discoverDevices(root))
	const want = `[{"class":"gpu","path":"/dev/dri/renderD128","attributes":{"device":"0x46a6","vendor":"0x8086"}},` +
		`{"class":"nvidia","path":"/dev/nvidia0"},{"class":"tun","path":"/dev/net/tun"}]`
	if err != nil || string(got) != want {
		t.Errorf("got  %s, %v\nwant %s", got, err, want)
	}
}

func TestDiscoverDevicesReportsPCIAddresses(t *testing.T) {
	t.Parallel()
	root := newFakeRoot(t, map[string]string{
		"/dev/dri/renderD128": "", "/dev/nvidia0": "", "/dev/nvidia1": "",
		"/sys/class/drm/renderD128/device/uevent":           "DRIVER=nvidia\nPCI_SLOT_NAME=0000:0a:00.0\n",
		"/proc/driver/nvidia/gpus/0000:0a:00.0/information": "IRQ: \t 40\nDevice Minor: \t 1\n",
	})
	got, err := json.Marshal(discoverDevices(root))
	const want = `[{"class":"gpu","path":"/dev/dri/renderD128","attributes":{"pci":"0000:0a:00.0"}},` +
		`{"class":"nvidia","path":"/dev/nvidia0"},{"class":"nvidia","path":"/dev/nvidia1","attributes":{"pci":"0000:0a:00.0"}}]`
	if err != nil || string(got) != want {
		t.Errorf("got  %s, %v\nwant %s", got, err, want)
	}
}

func TestMergeDevicesFile(t *testing.T) {
	t.Parallel()
	root := newFakeRoot(t, map[string]string{"/dev/nvidia0": "", "/dev/nvidia1": "", "/dev/accel0": ""})
	found := []schema.Device{
		{Class: "nvidia", Path: "/dev/nvidia0", Attributes: map[string]string{"vendor": "0x10de", "device": "0x2330"}},
		{Class: "nvidia", Path: "/dev/nvidia1"},
	}
	before, err := json.Marshal(found)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ text, want, problem string }{
		"links and sharing": {
			text: `[{"path": "/dev/nvidia0", "links": {"nvlink": ["/dev/nvidia1"]}, "sharing": "mig"}]`,
			want: `[{"class":"nvidia","path":"/dev/nvidia0","attributes":{"device":"0x2330","vendor":"0x10de"},"links":{"nvlink":["/dev/nvidia1"]},"sharing":"mig"},` +
				`{"class":"nvidia","path":"/dev/nvidia1"}]`,
		},
		"overrides class and attributes": {
			text: `[{"path": "/dev/nvidia0", "class": "gpu", "attributes": {"device": "h100", "memory": "80"}}]`,
			want: `[{"class":"gpu","path":"/dev/nvidia0","attributes":{"device":"h100","memory":"80","vendor":"0x10de"}},{"class":"nvidia","path":"/dev/nvidia1"}]`,
		},
		"adds only devices that exist": {
			text: `[{"path": "/dev/accel0", "class": "tpu"}, {"path": "/dev/accel1", "class": "tpu"}]`,
			want: `[{"class":"nvidia","path":"/dev/nvidia0","attributes":{"device":"0x2330","vendor":"0x10de"}},` +
				`{"class":"nvidia","path":"/dev/nvidia1"},{"class":"tpu","path":"/dev/accel0"}]`,
		},
		"not a list":       {text: `{}`, want: string(before), problem: " unmarshal JSON object"},
		"an unknown field": {text: `[{"path": "/dev/nvidia0", "link": {}}]`, want: string(before), problem: `"link" within "/0"`},
		"no class":         {text: `[{"path": "/dev/nvidia0", "class": "gpu"}, {"path": "/dev/accel0"}]`, want: string(before), problem: "device 2: /dev/accel0 "},
		"relative path":    {text: `[{"path": "nvidia0"}]`, want: string(before), problem: `device 1: path "nvidia0" `},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all, err := mergeDevicesFile(root, found, []byte(c.text))
			if (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
				t.Errorf("error = %v, want %q", err, c.problem)
			}
			if got, err := json.Marshal(all); err != nil || string(got) != c.want {
				t.Errorf("got  %s, %v\nwant %s", got, err, c.want)
			}
		})
	}
}

func TestInvalidDevicesFileIsLoggedOncePerChange(t *testing.T) {
	t.Parallel()
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	root := newFakeRoot(t, map[string]string{devicesFile: `[{"path": "/dev/null", "class": "sink"}]`})
	var log bytes.Buffer
	h, err := Open(Config{Mesh: "test", Node: "n1", DeclarationKey: public}, NewLayout(root), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	// reportWithFile writes text to the devices file. It returns whether the host's report reflects the file,
	// and how many warnings the host has logged so far.
	reportWithFile := func(text string) (used bool, warnings int) {
		t.Helper()
		if err := os.WriteFile(root+devicesFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			devices := string(h.Report(t.Context()).Inventory[schema.InventoryDevices])
			used = strings.Contains(devices, `{"class":"sink","path":"/dev/null"}`)
			if !strings.HasPrefix(devices, "[") {
				t.Errorf("devices = %s, want a JSON array", devices)
			}
		}
		return used, strings.Count(log.String(), "file="+root+devicesFile)
	}
	const valid = `[{"path": "/dev/null", "class": "sink"}]`
	for i, step := range []struct {
		text     string
		used     bool
		warnings int
	}{{valid, true, 0}, {"[", false, 1}, {"[ ", false, 2}, {valid, true, 2}, {"[", false, 3}} {
		if used, warnings := reportWithFile(step.text); used != step.used || warnings != step.warnings {
			t.Errorf("step %d, %s: used = %v, warnings = %d; want %v, %d", i, step.text, used, warnings, step.used, step.warnings)
		}
	}
	if !strings.Contains(log.String(), "unexpected EOF") {
		t.Errorf("the log lacks the parse error:\n%s", log.String())
	}
}
