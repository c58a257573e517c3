// App is the program that tests run as a container or service. Its first argument selects the behaviour.
package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	fmt.Println("started", os.Args[1:])
	switch os.Args[1] {
	case "serve": // serve ADDRESS FILE: serves the file's current content over HTTP
		go serve(os.Args[2:])
	case "blink": // blink ADDRESS FILE: serves the file over HTTP, and exits after the first request
		go serve(os.Args[2:])
		<-requested
		time.Sleep(50 * time.Millisecond)
		fmt.Println("words before the end")
		os.Exit(3)
	case "web": // web BEHAVIOUR: see serveWeb
		go serveWeb(os.Args[2])
	case "faults": // see serveFaults
		go serveFaults()
	case "stubborn": // ignores SIGTERM
		signal.Ignore(syscall.SIGTERM)
		time.Sleep(time.Hour)
	case "exit":
		code, _ := strconv.Atoi(os.Args[2])
		fmt.Println("words before the end")
		os.Exit(code)
	case "grow": // allocates memory without end
		grow()
	case "signalled": // signalled grow|CODE: on SIGUSR1, allocates memory without end or exits with the code
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGUSR1)
		go func() {
			<-signals
			if code, err := strconv.Atoi(os.Args[2]); err == nil {
				os.Exit(code)
			}
			grow()
		}()
	case "wide": // wide LENGTH: prints one line of that length
		size, _ := strconv.Atoi(os.Args[2])
		fmt.Println(strings.Repeat("x", size))
	case "copy": // copy CODE: copies stdin to stdout, then exits with that code
		io.Copy(os.Stdout, os.Stdin)
		fmt.Fprintln(os.Stderr, "copied")
		code, _ := strconv.Atoi(os.Args[2])
		os.Exit(code)
	case "noise": // noise SIZE
		printNoise(os.Args[2])
		return
	case "checksum": // checksum [FILE]
		printChecksum(os.Args[2:])
		return
	case "flood": // flood FILE
		flood(os.Args[2])
		return
	case "terminal":
		useTerminal()
	case "echo": // echo ADDRESS
		go serveEcho(os.Args[2])
	case "cat": // cat FILE...: prints the files
		for _, name := range os.Args[2:] {
			data, err := os.ReadFile(name)
			must(err)
			os.Stdout.Write(data)
		}
		return
	case "append": // append FILE TEXT [WAITFILE CODE]: appends a line, then optionally waits for WAITFILE and exits with CODE
		appendLine(os.Args[2:])
	case "replace": // replace FILE TEXT: writes the file by a rename, with \0 for a zero byte
		must(os.MkdirAll(path.Dir(os.Args[2]), 0o755))
		must(os.WriteFile(os.Args[2]+"~", []byte(strings.ReplaceAll(os.Args[3], `\0`, "\x00")), 0o644))
		must(os.Rename(os.Args[2]+"~", os.Args[2]))
		return
	case "write": // write FILE[=TEXT]...: see writeFiles
		writeFiles(os.Args[2:])
		return
	case "prepare": // prepare FILE[=TEXT]...: the same at the container's first start. It then creates /dev/shm/prepared, and keeps running
		if os.Mkdir("/prepared", 0o755) == nil {
			writeFiles(os.Args[2:])
		}
		time.Sleep(100 * time.Millisecond) // the host takes a file from just before the health check for data
		must(os.WriteFile("/dev/shm/prepared", nil, 0o644))
	case "chown": // chown DIR: gives its files to user 1000
		entries, err := os.ReadDir(os.Args[2])
		must(err)
		for _, entry := range entries {
			must(os.Chown(path.Join(os.Args[2], entry.Name()), 1000, 1000))
		}
		return
	case "remove": // remove FILE
		must(os.Remove(os.Args[2]))
		return
	case "require": // require FILE TEXT: fails unless the file starts with the text
		if data, _ := os.ReadFile(os.Args[2]); !strings.HasPrefix(string(data), os.Args[3]) {
			must(fmt.Errorf("bad configuration: %s", data))
		}
	case "env": // env NAME [VALUE]: reads an environment variable, which must equal VALUE if that is given
		fmt.Print(os.Getenv(os.Args[2]))
		if len(os.Args) > 3 && os.Getenv(os.Args[2]) != os.Args[3] {
			os.Exit(1)
		}
		return
	case "orphan": // leaves a short-lived child behind, and prints its pid
		child, err := os.StartProcess("/app", []string{"/app", "exit", "0"}, &os.ProcAttr{})
		must(err)
		fmt.Print(child.Pid)
		return
	case "dial": // dial ADDRESS: prints "connected", or the error
		if _, err := net.DialTimeout("tcp", os.Args[2], 3*time.Second); err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println("connected")
		return
	case "test": // test FILE: exits with 0 if the file exists
		if _, err := os.Stat(os.Args[2]); err != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	select {
	case <-signals:
	case <-time.After(time.Hour):
	}
}

// writeFiles appends to each FILE=TEXT. A FILE alone gets a unique text, unless it exists.
func writeFiles(args []string) {
	for _, arg := range args {
		name, text, hasText := strings.Cut(arg, "=")
		old, err := os.ReadFile(name)
		if !hasText && err != nil {
			text = time.Now().String()
		}
		must(os.MkdirAll(path.Dir(name), 0o755))
		must(os.WriteFile(name, append(old, text...), 0o644))
	}
}

func grow() {
	var held []string
	for {
		held = append(held, strings.Repeat("x", 1<<20))
	}
}

var requested = make(chan struct{}, 1)

func serve(args []string) {
	listener, err := net.Listen("tcp", args[0])
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		data, err := os.ReadFile(args[1])
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Write(data)
		select {
		case requested <- struct{}{}:
		default:
		}
	}))
}

func appendLine(args []string) {
	f, err := os.OpenFile(args[0], os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	must(err)
	fmt.Fprintln(f, args[1])
	if len(args) == 2 {
		return
	}
	for _, err := os.Stat(args[2]); err != nil; _, err = os.Stat(args[2]) {
		time.Sleep(20 * time.Millisecond)
	}
	code, _ := strconv.Atoi(args[3])
	os.Exit(code)
}

func must(err error) {
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}
