package git

import "github.com/go-git/go-git/v5/plumbing/format/packfile"

// patchDelta applies a delta's copy and insert commands to base and returns the result, which must be size
// bytes long. Unlike go-git's version, it allocates only the result.
func patchDelta(base, commands []byte, size int) ([]byte, error) {
	result := make([]byte, 0, size)
	for len(commands) > 0 {
		command := commands[0]
		commands = commands[1:]
		piece, length := commands, int(command)
		if command&0x80 == 0 {
			commands = commands[min(length, len(commands)):]
		} else {
			// In a git delta, a copy opcode is followed by up to four offset bytes and three length bytes.
			// The opcode's low seven bits specify which of those bytes are present; absent bytes count as
			// zero.
			var numbers [7]int
			for i := range numbers {
				if command>>i&1 == 0 {
					continue
				}
				if len(commands) == 0 {
					return nil, packfile.ErrInvalidDelta
				}
				numbers[i], commands = int(commands[0]), commands[1:]
			}
			offset := numbers[0] | numbers[1]<<8 | numbers[2]<<16 | numbers[3]<<24
			if length = numbers[4] | numbers[5]<<8 | numbers[6]<<16; length == 0 {
				length = 1 << 16
			}
			piece = base[min(offset, len(base)):]
		}
		if length == 0 || length > len(piece) || length > size-len(result) {
			return nil, packfile.ErrInvalidDelta
		}
		result = append(result, piece[:length]...)
	}
	if len(result) != size {
		return nil, packfile.ErrInvalidDelta
	}
	return result, nil
}
