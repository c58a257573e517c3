package engine

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/container"
)

// nvidiaHook is part of NVIDIA's Container Toolkit. Docker refuses a request for a GPU without it.
const nvidiaHook = "nvidia-container-runtime-hook"

var (
	cardMinor       = regexp.MustCompile(`(?m)^Device Minor:\s*(\d+)`)
	cardUUID        = regexp.MustCompile(`(?m)^GPU UUID:\s*(GPU-[0-9a-f-]{36})`)
	capabilityMinor = regexp.MustCompile(`(?m)^DeviceFileMinor:\s*(\d+)`)
	slicePath       = regexp.MustCompile(`/gi(\d+)/ci(\d+)/access$`)
)

// requestNVIDIADriver has Docker add the driver's libraries and control devices, as docker run --gpus does.
func (e *Engine) requestNVIDIADriver(ctx context.Context, host *container.HostConfig) {
	if len(host.Devices) == 0 {
		return
	}
	ids := nvidiaDeviceIDs("/proc/driver/nvidia", host.Devices)
	if _, err := exec.LookPath(nvidiaHook); err == nil && len(ids) > 0 && !e.IsPodman(ctx) {
		host.DeviceRequests = []container.DeviceRequest{{Driver: "nvidia", DeviceIDs: ids, Capabilities: [][]string{{"gpu"}}}}
	}
}

// nvidiaDeviceIDs returns the toolkit's names of the cards and MIG slices among the devices. It avoids the toolkit's indexes, which
// can differ from the numbers of the device files.
func nvidiaDeviceIDs(driver string, devices []container.DeviceMapping) (ids []string) {
	has := func(path string) bool {
		return slices.ContainsFunc(devices, func(d container.DeviceMapping) bool { return d.PathOnHost == path })
	}
	cards, _ := filepath.Glob(driver + "/gpus/*/information")
	for _, card := range cards {
		minor := findInFile(card, cardMinor)
		if !has("/dev/nvidia" + minor) {
			continue
		}
		uuid, before := findInFile(card, cardUUID), len(ids)
		instances, _ := filepath.Glob(driver + "/capabilities/gpu" + minor + "/mig/gi*/ci*/access")
		for _, file := range instances {
			if at := slicePath.FindStringSubmatch(file); at != nil && has("/dev/nvidia-caps/nvidia-cap"+findInFile(file, capabilityMinor)) {
				ids = append(ids, "MIG-"+uuid+"/"+at[1]+"/"+at[2])
			}
		}
		if len(ids) == before { // the driver shows no UUID before a card's first use, and the toolkit also accepts a PCI address
			ids = append(ids, cmp.Or(uuid, filepath.Base(filepath.Dir(card))))
		}
	}
	return ids
}

func findInFile(name string, pattern *regexp.Regexp) string {
	text, _ := os.ReadFile(name)
	if match := pattern.FindSubmatch(text); match != nil {
		return string(match[1])
	}
	return ""
}
