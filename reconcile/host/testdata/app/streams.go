package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// printNoise prints size bytes from ChaCha8 with a zero seed.
func printNoise(size string) {
	n, _ := strconv.ParseInt(size, 10, 64)
	_, err := io.CopyN(os.Stdout, rand.NewChaCha8([32]byte{}), n)
	must(err)
}

// printChecksum prints the SHA-256 of stdin, and first writes it to each file.
func printChecksum(files []string) {
	hash := sha256.New()
	_, err := io.Copy(hash, os.Stdin)
	must(err)
	for _, file := range files {
		must(os.WriteFile(file, hash.Sum(nil), 0o644))
	}
	fmt.Printf("%x\n", hash.Sum(nil))
}

// flood prints up to 256 MiB. Once its writes block, it records how many bytes it has printed in file, and exits.
func flood(file string) {
	var printed atomic.Int64
	go func() {
		for block := make([]byte, 4096); printed.Load() < 256<<20; printed.Add(int64(len(block))) {
			os.Stdout.Write(block)
		}
	}()
	for last := int64(0); last == 0 || printed.Load() != last; time.Sleep(500 * time.Millisecond) {
		last = printed.Load()
	}
	must(os.WriteFile(file, fmt.Append(nil, printed.Load()), 0o644))
}

// useTerminal prints $TERM, each size of its terminal and each line that is typed. It exits with 9 on SIGINT.
func useTerminal() {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGWINCH, syscall.SIGINT)
	go func() {
		for line := make([]byte, 256); ; {
			n, err := os.Stdin.Read(line)
			must(err)
			fmt.Printf("typed %q\n", line[:n])
		}
	}()
	for {
		var size [4]uint16
		syscall.Syscall(syscall.SYS_IOCTL, 0, syscall.TIOCGWINSZ, uintptr(unsafe.Pointer(&size)))
		fmt.Printf("%s has %dx%d\n", os.Getenv("TERM"), size[0], size[1])
		if <-signals == syscall.SIGINT {
			os.Exit(9)
		}
	}
}

// serveEcho returns each connection's data, and adds "bye" after the client has closed its half.
func serveEcho(address string) {
	listener, err := net.Listen("tcp", address)
	must(err)
	fmt.Println("listening")
	for {
		conn, err := listener.Accept()
		must(err)
		go func() {
			defer conn.Close()
			if _, err := io.Copy(conn, conn); err == nil {
				io.WriteString(conn, "bye")
			}
		}()
	}
}
