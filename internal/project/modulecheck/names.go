package modulecheck

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/buildkit/util/suggest"
)

// The names that Linux has, whichever system runs the check.
var (
	signals = strings.Fields(`ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT RTMAX RTMIN SEGV STKFLT STOP SYS
		TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ`)
	capabilities = strings.Fields(`ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE
		DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN
		NET_BIND_SERVICE NET_BROADCAST NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE
		SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM`)
	ulimits = strings.Fields(`as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack`)
)

var numberedSignal = regexp.MustCompile(`^(\+?0*[1-9]\d*|(SIG)?(RTMIN\+|RTMAX-)\d+)$`)

// describeUnknownName returns "" if name, without an optional prefix, is known. Otherwise it returns a message with the
// nearest known name, or else with example.
func describeUnknownName(kind, name, prefix string, known []string, example string) string {
	bare, prefixed := strings.CutPrefix(name, prefix)
	if slices.Contains(known, bare) {
		return ""
	}
	nearest, found := suggest.Search(bare, known, true)
	if !found {
		return fmt.Sprintf("%.80q is not a %s, such as %s", name, kind, example)
	}
	if prefixed {
		nearest = prefix + nearest
	}
	return fmt.Sprintf("%q is not a %s; did you mean %q?", name, kind, nearest)
}
