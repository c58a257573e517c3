package host

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/schema"
)

// kernelRecordSize is the largest record of /dev/kmsg. A read into a smaller buffer fails.
const kernelRecordSize = 8192

// watchGPUFaults follows the kernel log once NVIDIA's driver is loaded, until ctx is done.
func (h *Host) watchGPUFaults(ctx context.Context) {
	for warned := false; ctx.Err() == nil; backoff.Sleep(ctx, time.Minute) {
		if _, err := os.Stat(h.deviceRoot + "/proc/driver/nvidia"); err != nil {
			continue
		}
		if err := h.readKernelLog(ctx); err != nil && ctx.Err() == nil && !warned {
			warned = true
			h.log.Warn("failed to read the kernel log; faulty GPUs are not withdrawn", "error", err)
		}
	}
}

// readKernelLog starts at the oldest record, so that it finds the errors from while the host was not running.
func (h *Host) readKernelLog(ctx context.Context) error {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	log, err := os.Open(h.deviceRoot + "/dev/kmsg")
	if err != nil {
		return err
	}
	defer log.Close()
	defer context.AfterFunc(ctx, func() { _ = log.Close() })()
	for records := bufio.NewReaderSize(log, kernelRecordSize); ; {
		record, err := records.ReadString('\n')
		switch {
		case errors.Is(err, syscall.EPIPE): // the kernel has overwritten unread records
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if address, fault := gpufault.Parse(strings.TrimSpace(string(boot)), record); address != "" {
			h.mu.Lock()
			h.gpuFaults = mergeMaps(h.gpuFaults, map[string]gpufault.Fault{address: fault})
			h.mu.Unlock()
		}
	}
}

// reportGPUFaults requires h.mu.
func (h *Host) reportGPUFaults(r *schema.Report) {
	if len(h.gpuFaults) > 0 {
		setInventory(r, gpufault.InventoryKey, h.gpuFaults)
	}
}
