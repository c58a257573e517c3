// Command beat prints a message and sleeps. It has few imports, so that it compiles quickly.
package main

import "time"

func main() {
	println(word)
	time.Sleep(1 << 62)
}
