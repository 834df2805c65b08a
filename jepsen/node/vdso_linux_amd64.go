package node

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// routine replaces __vdso_clock_gettime(clockid edi, timespec *rsi). The replacement makes the real system call and
// then skews the result for the wall clock (ID 0) or the monotonic clock (ID 1). The skew of each clock is stored in a
// table that follows the machine code.
//
//	mov  r8d, edi ; mov eax, 228 ; syscall ; test eax, eax ; jnz done
//	mov  rax, [rsi] ; imul rax, rax, 1000000000 ; add rax, [rsi+8] ; mov r9, rax
//	lea  r10, [rip+table] ; cmp r8d, 1 ; ja good ; jne bend ; add r10, 24
//	bend: mov rax, r9 ; sub rax, [r10] ; imul qword [r10+16] ; shrd rax, rdx, 32
//	add  rax, r9 ; add rax, [r10+8]
//	xor  edx, edx ; mov ecx, 1000000000 ; div rcx ; mov [rsi], rax ; mov [rsi+8], rdx
//	good: xor eax, eax
//	done: ret
var routine = assemble()

// table is the offset of the two clock skew records in the patched routine, wall clock first.
const table = 104

func assemble() []byte {
	head := []byte{
		0x41, 0x89, 0xf8, // mov r8d, edi
		0xb8, 0xe4, 0, 0, 0, // mov eax, 228
		0x0f, 0x05, // syscall
		0x85, 0xc0, // test eax, eax
		0x75, 0, // jnz done
		0x48, 0x8b, 0x06, // mov rax, [rsi]
		0x48, 0x69, 0xc0, 0x00, 0xca, 0x9a, 0x3b, // imul rax, rax, 1e9
		0x48, 0x03, 0x46, 0x08, // add rax, [rsi+8]
		0x49, 0x89, 0xc1, // mov r9, rax
		0x4c, 0x8d, 0x15, 0, 0, 0, 0, // lea r10, [rip+table]
		0x41, 0x83, 0xf8, 0x01, // cmp r8d, 1
		0x77, 0, // ja good
		0x75, 0x04, // jne bend
		0x49, 0x83, 0xc2, 0x18, // add r10, 24
		0x4c, 0x89, 0xc8, // bend: mov rax, r9
		0x49, 0x2b, 0x02, // sub rax, [r10]
		0x49, 0xf7, 0x6a, 0x10, // imul qword [r10+16]
		0x48, 0x0f, 0xac, 0xd0, 0x20, // shrd rax, rdx, 32
		0x4c, 0x01, 0xc8, // add rax, r9
		0x49, 0x03, 0x42, 0x08, // add rax, [r10+8]
		0x31, 0xd2, // xor edx, edx
		0xb9, 0x00, 0xca, 0x9a, 0x3b, // mov ecx, 1e9
		0x48, 0xf7, 0xf1, // div rcx
		0x48, 0x89, 0x06, // mov [rsi], rax
		0x48, 0x89, 0x56, 0x08, // mov [rsi+8], rdx
		0x31, 0xc0, // good: xor eax, eax
		0xc3, // done: ret
	}
	const jnzAt, leaAt, jaAt = 13, 34, 43 // offsets of the operands to patch
	done, good := len(head)-1, len(head)-3
	head[jnzAt] = byte(done - (jnzAt + 1))
	head[jaAt] = byte(good - (jaAt + 1))
	binary.LittleEndian.PutUint32(head[leaAt:], uint32(table-(leaAt+4)))
	if len(head) > table {
		panic("the routine overlaps its table")
	}
	return append(append(head, make([]byte, table-len(head))...), make([]byte, 48)...)
}

// patchClock writes the clock-skewing machine code into the vDSO of a stopped process.
func patchClock(pid int) (*clock, error) {
	start, end, err := vdsoOf(pid)
	if err != nil {
		return nil, err
	}
	mem, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer mem.Close()
	image := make([]byte, end-start)
	if _, err := mem.ReadAt(image, int64(start)); err != nil {
		return nil, fmt.Errorf("read the vDSO of process %d: %w", pid, err)
	}
	at, size, err := patchArea(image)
	if err != nil {
		return nil, err
	}
	if size < uint64(len(routine)) {
		return nil, fmt.Errorf("vDSO: only %d bytes can be overwritten at __vdso_clock_gettime, but the patch needs %d", size, len(routine))
	}
	if _, err := mem.WriteAt(routine, int64(start+at)); err != nil {
		return nil, fmt.Errorf("patch the vDSO of process %d: %w", pid, err)
	}
	return &clock{table: start + at + table}, nil
}

// patchArea returns the offset of __vdso_clock_gettime and how many bytes may be overwritten there. The area
// extends to the next function that a Go program calls.
func patchArea(image []byte) (at, size uint64, err error) {
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return 0, 0, fmt.Errorf("vDSO: %w", err)
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return 0, 0, fmt.Errorf("vDSO: %w", err)
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			at, size = s.Value, s.Size
		}
	}
	if at == 0 {
		return 0, 0, fmt.Errorf("vDSO: no __vdso_clock_gettime")
	}
	// The following functions may be overwritten too, because the server does not call them.
	unused := map[string]bool{"__vdso_clock_getres": true, "clock_getres": true, "clock_gettime": true,
		"__vdso_clock_gettime": true, "__vdso_time": true, "time": true, "__vdso_getcpu": true, "getcpu": true}
	end := uint64(len(image))
	for _, s := range symbols {
		if s.Value > at && s.Value < end && !unused[s.Name] && elf.ST_TYPE(s.Info) == elf.STT_FUNC {
			end = s.Value
		}
	}
	for _, section := range file.Sections {
		if section.Flags&elf.SHF_EXECINSTR != 0 && at >= section.Addr && at < section.Addr+section.Size {
			end = min(end, section.Addr+section.Size)
		}
	}
	return at, max(size, end-at), nil
}

func vdsoOf(pid int) (start, end uint64, err error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(strings.TrimSpace(line), "[vdso]") {
			_, err := fmt.Sscanf(line, "%x-%x", &start, &end)
			return start, end, err
		}
	}
	return 0, 0, fmt.Errorf("process %d has no vDSO", pid)
}

// write stores the current clock skews in the patched process's memory.
func (c *clock) write(pid int) error {
	mem, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer mem.Close()
	var b []byte
	for _, r := range []row{c.wall, c.mono} {
		for _, v := range []int64{r.base, r.offset, r.num} {
			b = binary.LittleEndian.AppendUint64(b, uint64(v))
		}
	}
	_, err = mem.WriteAt(b, int64(c.table))
	return err
}

// clockReadings returns the unskewed clocks as the node's process sees them.
func (n *Node) clockReadings() (mono, wall int64) {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts)
	return ts.Nano() + int64(n.UptimeOffset.Truncate(time.Second)), time.Now().UnixNano()
}

// maxStopAttempts limits the attempts to stop a process while none of its threads is in the vDSO.
const maxStopAttempts = 100

// stopOutsideVDSO stops the process at a moment when none of its threads is in the vDSO. The returned function resumes
// the process.
func (n *Node) stopOutsideVDSO(pid int) (func(), error) {
	start, end, err := vdsoOf(pid)
	if err != nil {
		return nil, err
	}
	for range maxStopAttempts {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return nil, err
		}
		free, err := outside(pid, start, end)
		if err == nil && free {
			return func() { _ = syscall.Kill(pid, syscall.SIGCONT) }, nil
		}
		_ = syscall.Kill(pid, syscall.SIGCONT)
		if err != nil {
			return nil, err
		}
		time.Sleep(time.Millisecond)
	}
	return nil, fmt.Errorf("cannot patch the clock of process %d: a thread was in the vDSO at every attempt", pid)
}

// outside waits until all threads have stopped, and reports whether all of their program counters are outside the given
// address range. For a thread that is in a system call, the return address counts as the program counter.
func outside(pid int, start, end uint64) (bool, error) {
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return false, err
	}
	for _, t := range tasks {
		pc, err := stoppedPC(pid, t.Name())
		if err != nil {
			return false, err
		}
		if pc >= start && pc < end {
			return false, nil
		}
	}
	return true, nil
}

// stoppedPC waits until a thread has stopped, and returns its program counter.
func stoppedPC(pid int, tid string) (uint64, error) {
	for end := time.Now().Add(freezeWait); time.Now().Before(end); time.Sleep(100 * time.Microsecond) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/syscall", pid, tid))
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(text))
		if len(fields) < 2 { // the file contains only "running"
			continue
		}
		return strconv.ParseUint(strings.TrimPrefix(fields[len(fields)-1], "0x"), 16, 64)
	}
	return 0, fmt.Errorf("thread %s of process %d did not stop", tid, pid)
}
