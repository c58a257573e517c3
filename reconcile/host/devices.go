package host

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig"
	"github.com/mesh-control/mesh/schema"
)

// deviceClasses maps each device class to a glob for its device files.
//
// A GPU with NVIDIA's proprietary driver matches both "gpu" and "nvidia", so the host reports it twice. Both
// entries have the same "pci" attribute, which tells the controller that they are one card.
var deviceClasses = []struct{ class, pattern string }{
	{"gpu", "/dev/dri/renderD*"},
	{"nvidia", "/dev/nvidia[0-9]*"},
	{"kvm", "/dev/kvm"},
	{"tun", "/dev/net/tun"},
	{"fuse", "/dev/fuse"},
	{"serial", "/dev/ttyUSB*"},
	{"serial", "/dev/ttyACM*"},
	{"video", "/dev/video*"},
}

// discoverDevices returns the devices in /dev that match deviceClasses. Tests set root to a directory with a
// fake /dev.
func discoverDevices(root string) []schema.Device {
	found, nvidia := []schema.Device{}, readNVIDIAAddresses(root)
	for _, kind := range deviceClasses {
		names, _ := filepath.Glob(root + kind.pattern)
		for _, name := range names {
			attributes := readDRMAttributes(root, filepath.Base(name))
			if address, ok := nvidia[filepath.Base(name)]; ok {
				attributes["pci"] = address
			}
			found = append(found, schema.Device{Class: kind.class, Path: strings.TrimPrefix(name, root), Attributes: attributes})
		}
	}
	return found
}

// readDRMAttributes returns the PCI IDs and address of a render node such as renderD128. Other devices have none.
func readDRMAttributes(root, name string) map[string]string {
	attributes, dir := map[string]string{}, filepath.Join(root, "/sys/class/drm", name, "device")
	for _, attribute := range []string{"vendor", "device"} {
		if text, err := os.ReadFile(filepath.Join(dir, attribute)); err == nil {
			attributes[attribute] = strings.TrimSpace(string(text))
		}
	}
	events, _ := os.ReadFile(filepath.Join(dir, "uevent"))
	if match := pciSlotLine.FindSubmatch(events); match != nil {
		attributes["pci"] = string(match[1])
	}
	return attributes
}

var (
	pciSlotLine     = regexp.MustCompile(`(?m)^PCI_SLOT_NAME=(\S+)`)
	nvidiaMinorLine = regexp.MustCompile(`(?m)^Device Minor:\s*(\d+)`)
)

// readNVIDIAAddresses maps device names such as nvidia0 to PCI addresses.
func readNVIDIAAddresses(root string) map[string]string {
	addresses := map[string]string{}
	cards, _ := filepath.Glob(root + "/proc/driver/nvidia/gpus/*")
	for _, card := range cards {
		text, _ := os.ReadFile(filepath.Join(card, "information"))
		if match := nvidiaMinorLine.FindSubmatch(text); match != nil {
			addresses["nvidia"+string(match[1])] = filepath.Base(card)
		}
	}
	return addresses
}

// devicesFile is an optional JSON list of [schema.Device] in which an operator adds devices or annotates
// discovered ones.
const devicesFile = "/etc/mesh/devices.json"

// deviceInventory finds the node's devices, and watches and partitions its GPUs. nodeState.mu guards the warning and the faults.
type deviceInventory struct {
	*environment
	locks    *nodeLocks
	node     *nodeState
	observer *observer
	resolver *resourceResolver

	cards      *mig.Cards
	deviceRoot string // the directory with /dev and /proc, which is "" except in tests
	// lastDevicesWarning is the last warning logged about the file that lists this machine's devices, or ""
	// if the file is valid. It is kept so that the same warning is not logged again.
	lastDevicesWarning string
	gpuFaults          map[string]gpufault.Fault // by PCI address
}

// listDevices returns the discovered devices merged with devicesFile. An invalid file is ignored entirely,
// and logged once until it changes.
func (di *deviceInventory) listDevices() []schema.Device {
	name, found := di.layout.Path(devicesFile), discoverDevices(di.deviceRoot)
	text, err := os.ReadFile(name)
	if err == nil {
		found, err = mergeDevicesFile("", found, text)
	}
	warning := ""
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		warning = err.Error() + string(text)
	}
	di.node.mu.Lock()
	changed := warning != di.lastDevicesWarning
	di.lastDevicesWarning = warning
	di.node.mu.Unlock()
	if changed && warning != "" {
		di.log.Warn("ignoring invalid devices file", "file", name, "error", err)
	}
	return di.cards.AddSlices(found)
}

// mergeDevicesFile merges the entries of devicesFile into the discovered devices. An entry for a device that
// was not discovered is added only if its device file exists.
func mergeDevicesFile(root string, found []schema.Device, text []byte) ([]schema.Device, error) {
	var entries []schema.Device
	if err := json.Unmarshal(text, &entries, json.RejectUnknownMembers(true)); err != nil {
		return found, err
	}
	all := slices.Clone(found)
	for i, d := range entries {
		if !path.IsAbs(d.Path) {
			return found, fmt.Errorf("device %d: path %q is not absolute", i+1, d.Path)
		}
		at := slices.IndexFunc(all, func(known schema.Device) bool { return known.Path == d.Path })
		if at >= 0 {
			known := all[at]
			all[at] = schema.Device{
				Class: cmp.Or(d.Class, known.Class), Path: d.Path, Sharing: cmp.Or(d.Sharing, known.Sharing),
				Attributes: mergeMaps(known.Attributes, d.Attributes), Links: mergeMaps(known.Links, d.Links),
			}
			continue
		}
		if d.Class == "" {
			return found, fmt.Errorf("device %d: %s is not discovered automatically, so it needs a class", i+1, d.Path)
		}
		if _, err := os.Stat(root + d.Path); err == nil {
			all = append(all, d)
		}
	}
	return all, nil
}

// mergeMaps returns the union of two maps. Values in overrides take precedence.
func mergeMaps[V any](base, overrides map[string]V) map[string]V {
	if base == nil {
		return overrides
	}
	all := maps.Clone(base)
	maps.Copy(all, overrides)
	return all
}
