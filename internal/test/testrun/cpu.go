package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
)

// measureArgument makes testrun the wrapper that go test starts each test binary with.
const measureArgument = "measure"

// cpuLine is the last line of a package's output. It is therefore also in the JSON log.
const cpuLine = "testrun: %f s of CPU time\n"

// runMeasured runs a test binary, prints its CPU time, and returns its exit code. The time includes the servers
// and programs that the tests started and waited for, but not the shared container engine and brokers.
func runMeasured(args []string) int {
	cmd := exec.Command(args[0], args[1:]...) //nolint:gosec // go test names the binary that it has built
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "GOGC=400", "GOMEMLIMIT=off") // those of scripts/goenv are for the compiler
	// go test kills only this wrapper. The kernel sends Pdeathsig when the thread that started the child exits.
	runtime.LockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT) // go test sends SIGQUIT to a binary that hangs
	err := cmd.Start()
	if err == nil {
		go func() {
			for s := range signals {
				_ = cmd.Process.Signal(s)
			}
		}()
		err = cmd.Wait()
		fmt.Printf(cpuLine, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode()
	} else if err != nil {
		fmt.Println("testrun:", err)
		return 1
	}
	return 0
}

// parseCPULine returns the seconds in a line that runMeasured printed.
func parseCPULine(line string) (seconds float64, ok bool) {
	_, err := fmt.Sscanf(line, cpuLine, &seconds)
	return seconds, err == nil
}
