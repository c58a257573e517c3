// Package screen emulates the dashboard's terminal. It turns a program's output into lines of styled text, and a
// browser's keys into the program's input.
//
// The emulator is charm.land/cvt. It runs in the controller, so Mesh builds with Go alone, the browser
// receives only text and colours, and the content security policy needs no exception.
//
// # Untrusted output
//
// A container decides what the emulator reads, and the emulator trusts its input: a margin outside the screen makes it
// panic, a large count occupies it for minutes, and its alternate screen has a scrollback that cannot be limited.
// output.go therefore parses the output first, and passes on only known sequences with bounded parameters. Titles,
// hyperlinks and clipboard requests are dropped. Emulation uses at most half a core for all screens together, and a
// program that writes faster waits.
//
// # Limits
//
// There is no mouse reporting. Lines on the screen are cut, not wrapped again, when the window becomes narrower.
package screen
