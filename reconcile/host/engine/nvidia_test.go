package engine

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moby/moby/api/types/container"
)

func TestNVIDIADeviceIDsNameOnlyTheClaimedDevices(t *testing.T) {
	const whole, divided = "GPU-aaaaaaaa-0000-0000-0000-000000000000", "GPU-bbbbbbbb-0000-0000-0000-000000000000"
	driver := t.TempDir()
	err := os.CopyFS(driver, fstest.MapFS{
		"gpus/0000:3b:00.0/information":        {Data: []byte("GPU UUID: \t " + whole + "\nDevice Minor: \t 1\n")},
		"gpus/0000:5e:00.0/information":        {Data: []byte("GPU UUID: \t " + divided + "\nDevice Minor: \t 0\n")},
		"gpus/0000:86:00.0/information":        {Data: []byte("GPU UUID: \t GPU-????????-????\nDevice Minor: \t 2\n")},
		"capabilities/gpu0/mig/gi1/ci0/access": {Data: []byte("DeviceFileMinor: 13\n")},
		"capabilities/gpu0/mig/gi2/ci0/access": {Data: []byte("DeviceFileMinor: 22\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for names, want := range map[string]string{
		"kvm nvidiactl": "", "nvidia1": whole, "nvidia1 nvidia2": whole + " 0000:86:00.0",
		"nvidia0 nvidia-caps/nvidia-cap21 nvidia-caps/nvidia-cap22": "MIG-" + divided + "/2/0",
	} {
		var devices []container.DeviceMapping
		for name := range strings.FieldsSeq(names) {
			devices = append(devices, container.DeviceMapping{PathOnHost: "/dev/" + name})
		}
		if got := strings.Join(nvidiaDeviceIDs(driver, devices), " "); got != want {
			t.Errorf("%s: IDs = %q, want %q", names, got, want)
		}
	}
}
