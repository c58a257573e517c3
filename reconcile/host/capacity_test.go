package host

import (
	"maps"
	"runtime"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

func TestReadCapacityAppliesCgroupLimits(t *testing.T) {
	t.Parallel()
	cores := 1000 * int64(runtime.NumCPU())
	for name, c := range map[string]struct {
		files       map[string]string
		cpu, memory int64
	}{
		"no cgroups": {map[string]string{}, cores, 4 << 30},
		"v2 unlimited": {map[string]string{
			"/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n", "/sys/fs/cgroup/cpu.max": "max 100000\n",
		}, cores, 4 << 30},
		"v2 container": {map[string]string{
			"/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "1073741824\n", "/sys/fs/cgroup/cpu.max": "25000 100000\n",
		}, 250, 1 << 30},
		"lowest ancestor limit": {map[string]string{
			"/proc/self/cgroup": "0::/lab/n1\n", "/sys/fs/cgroup/lab/n1/memory.max": "2147483648\n", "/sys/fs/cgroup/lab/memory.max": "1073741824\n",
			"/sys/fs/cgroup/lab/n1/cpu.max": "25000 100000\n", "/sys/fs/cgroup/lab/cpu.max": "50000 100000\n",
		}, 250, 1 << 30},
		"v1 unlimited": {map[string]string{
			"/proc/self/cgroup": "4:memory:/\n3:cpu,cpuacct:/\n1:name=systemd:/\n", "/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
			"/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n", "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
		}, cores, 4 << 30},
		"v1 container sees only its own cgroup": {map[string]string{
			"/proc/self/cgroup":                                "4:memory:/docker/0a1b\n3:cpu,cpuacct:/docker/0a1b\n",
			"/sys/fs/cgroup/memory/memory.limit_in_bytes":      "1073741824\n",
			"/sys/fs/cgroup/cpu/cpu.cfs_quota_us":              "50000\n",
			"/sys/fs/cgroup/cpu/cpu.cfs_period_us":             "100000\n",
			"/sys/fs/cgroup/memory/else/memory.limit_in_bytes": "1024\n",
		}, 500, 1 << 30},
		"host unit limit is ignored": {map[string]string{
			"/proc/self/cgroup": "0::/system.slice/mesh-host.service\n", "/sys/fs/cgroup/system.slice/mesh-host.service/memory.max": "67108864\n",
		}, cores, 4 << 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			machine := map[string]string{"/proc/meminfo": "MemTotal:        4194304 kB\nMemAvailable:    1048576 kB\n"}
			maps.Copy(machine, c.files)
			root := newFakeRoot(t, machine)
			got := readCapacity(root, root)
			if got.CPU != c.cpu || got.Memory != c.memory {
				t.Errorf("capacity = %+v, want %d millicores and %d bytes", got, c.cpu, c.memory)
			}
			if free := files.FreeSpace(root); got.Disk < free || free == 0 {
				t.Errorf("disk size = %d, free = %d; want 0 < free <= size", got.Disk, free)
			}
		})
	}
}
