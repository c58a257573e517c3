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
func (di *deviceInventory) watchGPUFaults(ctx context.Context) {
	for warned := false; ctx.Err() == nil; backoff.Sleep(ctx, time.Minute) {
		if _, err := os.Stat(di.deviceRoot + "/proc/driver/nvidia"); err != nil {
			continue
		}
		if err := di.readKernelLog(ctx); err != nil && ctx.Err() == nil && !warned {
			warned = true
			di.log.Warn("failed to read the kernel log; faulty GPUs are not withdrawn", "error", err)
		}
	}
}

// readKernelLog starts at the oldest record, so that it finds the errors from while the host was not running.
func (di *deviceInventory) readKernelLog(ctx context.Context) error {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	log, err := os.Open(di.deviceRoot + "/dev/kmsg")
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
			di.node.mu.Lock()
			di.gpuFaults = mergeMaps(di.gpuFaults, map[string]gpufault.Fault{address: fault})
			di.node.mu.Unlock()
		}
	}
}

// reportGPUFaults requires nodeState.mu.
func (di *deviceInventory) reportGPUFaults(r *schema.Report) {
	if len(di.gpuFaults) > 0 {
		setInventory(r, gpufault.InventoryKey, di.gpuFaults)
	}
}
