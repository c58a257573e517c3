package preflight

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/genesis/internal/environment"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
)

func checkRunningAsRoot(uid int) Check {
	if uid == 0 {
		return okCheck("root")
	}
	return Check{
		Level: Warn, Message: "not root: all servers will run as your user and will not restart after a reboot",
		Fix: "run as root, unless this is intended",
	}
}

// Disk and memory requirements in bytes. A new mesh uses 0.6 GB of disk, including build caches.
const (
	minDisk, recommendedDisk     = prerequisites.MinDisk, 10 << 30
	minMemory, recommendedMemory = prerequisites.MinMemory, 2 << 30
)

func (t Target) checkInstallDirSpaceAndAccess() Check {
	dir := fsutil.NearestExistingPath(t.Layout.Dir)
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return Check{Level: Fail, Message: fmt.Sprintf("%s is not writable: %v", dir, err), Fix: "choose another --dir"}
	}
	space := checkFreeBytes(files.FreeSpace(dir), minDisk, recommendedDisk, "free at "+dir, "free up disk space, or choose another --dir")
	if space.Level == Fail || os.Getuid() != 0 || t.Containers {
		return space
	}
	if err := checkTraversable(dir); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "run chmod o+x on that directory, or choose another --dir"}
	}
	return space
}

// checkTraversable checks that all users have execute permission on dir and its parents. PostgreSQL needs
// that to reach its data, because it does not run as root.
func checkTraversable(dir string) error {
	for at := dir; ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if err != nil {
			return err
		}
		if info.Mode()&0o001 == 0 {
			return fmt.Errorf("PostgreSQL runs as its own user and cannot access %s (mode %04o)", at, info.Mode().Perm())
		}
		if at == filepath.Dir(at) {
			return nil
		}
	}
}

func checkMemory(available int64) Check {
	return checkFreeBytes(available, minMemory, recommendedMemory, "of memory free",
		"stop other programs, or use a larger machine: a build needs 1 GB")
}

func checkFreeBytes(available, minimum, recommended int64, label, fix string) Check {
	check := okCheck("%.1f GB %s", float64(available)/(1<<30), label)
	if available < recommended {
		check.Level, check.Fix = Warn, fix
	}
	if available < minimum {
		check.Level = Fail
		check.Message += fmt.Sprintf(", but %.1f GB are needed", float64(minimum)/(1<<30))
	}
	return check
}

// meminfoBytes returns the named field of /proc/meminfo in bytes.
func meminfoBytes(name string) int64 {
	text, _ := os.ReadFile("/proc/meminfo")
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, name+":"); found {
			kb, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kb << 10
		}
	}
	return 0
}

// checkClock checks that the system clock is plausible, using this binary's modification time as a reference.
func checkClock() Check {
	self, err := os.Executable()
	if err != nil {
		return okCheck("%s", time.Now().Format(time.DateTime))
	}
	info, err := os.Stat(self)
	if err != nil {
		return okCheck("%s", time.Now().Format(time.DateTime))
	}
	return checkClockAgainstBuildTime(time.Now(), info.ModTime())
}

// checkClockAgainstBuildTime checks that the system time is between this program's build time and ten years
// later. A time outside that range suggests a wrong clock, which would cause certificates to be rejected.
func checkClockAgainstBuildTime(now, built time.Time) Check {
	const slack = 25 * time.Hour // the binary's modification time may be from another time zone
	if now.After(built.Add(-slack)) && now.Before(built.AddDate(10, 0, 0)) {
		return okCheck("%s", now.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return Check{
		Level: Fail,
		Message: fmt.Sprintf("the system clock is at %s, but this program was built on %s",
			now.UTC().Format("2006-01-02 15:04 UTC"), built.UTC().Format(time.DateOnly)),
		Fix: "set the clock, or certificates will be rejected: timedatectl set-ntp true",
	}
}

var machineIDPattern = regexp.MustCompile(`^[0-9a-f]{32}$`)

// checkMachineID warns if the file contains no machine ID, as in a VM template image. Mesh needs the ID to
// distinguish machines cloned from one disk.
func checkMachineID(file string) Check {
	text, err := os.ReadFile(file)
	id := string(bytes.TrimSpace(text))
	if err != nil || !machineIDPattern.MatchString(id) || strings.Trim(id, "0") == "" {
		return Check{
			Level: Warn, Message: file + " contains no machine ID, so clones of this machine cannot be detected",
			Fix: "systemd-machine-id-setup, or: cat /proc/sys/kernel/random/uuid | tr -d - >" + file,
		}
	}
	return okCheck("%s", id)
}

// checkNameResolution checks that localhost and the Go module proxy's hostname both resolve. RabbitMQ
// requires localhost to resolve to 127.0.0.1 for its Erlang node name.
func (t Target) checkNameResolution(ctx context.Context) Check {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupHost(ctx, "localhost")
	if err != nil || !slices.Contains(addresses, "127.0.0.1") {
		return Check{
			Level: Fail, Message: "localhost does not resolve to 127.0.0.1, which the broker requires",
			Fix: "add this line to /etc/hosts: 127.0.0.1 localhost",
		}
	}
	proxy := goProxyHost(ctx)
	if proxy == "" || net.ParseIP(proxy) != nil {
		return okCheck("localhost resolves")
	}
	if _, err := net.DefaultResolver.LookupHost(ctx, proxy); err != nil {
		return Check{
			Level: Warn, Message: proxy + " does not resolve, so Go cannot download modules",
			Fix: "add a name server to /etc/resolv.conf, or use another proxy: go env -w GOPROXY=…",
		}
	}
	return okCheck("localhost and %s resolve", proxy)
}

// goProxyHost returns the host name of the first GOPROXY entry, or "" if there is none.
func goProxyHost(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "go", "env", "GOPROXY").Output()
	if err != nil {
		return ""
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(out)), ",")
	address, err := url.Parse(first)
	if err != nil {
		return ""
	}
	return address.Hostname()
}

// checkCABundle warns if SSL_CERT_FILE is outside the directory mounted into the control plane's containers.
// The installer would then trust CA certificates that those containers do not.
func checkCABundle() []Check {
	file := os.Getenv("SSL_CERT_FILE")
	if file == "" || environment.CABundle() != "" {
		return nil
	}
	return []Check{{
		Name: "ca-bundle", Level: Warn,
		Message: "SSL_CERT_FILE (" + file + ") is not in " + environment.MountedCertificates + ", so the mesh will not use it",
		Fix:     "copy the CA to /usr/local/share/ca-certificates/NAME.crt and run update-ca-certificates",
	}}
}
