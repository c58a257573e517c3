// Package machines groups the formats that virtual and bare-metal machines share. It has no code of its own.
//
//   - diskimage finds the disk in an image.
//   - userdata checks cloud-init's user data, and cloudinit combines it and reads the result.
package machines
