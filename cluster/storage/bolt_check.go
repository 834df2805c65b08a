package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// Bolt memory-maps its file and follows every offset in it without validation. A single flipped bit can therefore crash
// the process with an unrecoverable fault, or make an older state appear to be the newest. The code in this file
// validates the database with full bounds checks before bolt opens it.

// Constants of the bolt file format, version 2. Numbers are stored in the machine's byte order.
const (
	boltMagic    = 0xED0CDAED
	boltVersion  = 2
	boltHeader   = 16 // page header size: id 8, flags 2, count 2, overflow 4
	boltElement  = 16 // size of an element in a branch or leaf page
	boltMetaSize = 64
	boltBranch   = 1
	boltLeaf     = 2
	boltMetaPage = 4
	boltBucket   = 1 // flag of a leaf element whose value is a bucket
	// boltDepth limits the depth of a page tree. No valid tree is this deep.
	boltDepth = 32
)

// boltPair is a key and its value, with bolt's element flags.
type boltPair struct {
	flags      uint32
	key, value []byte
}

// boltReader validates and reads one bolt file.
type boltReader struct {
	f        io.ReaderAt
	size     int64
	pageSize int64
	pages    uint64 // all page numbers in use are below this
	root     uint64
	txid     uint64
	seen     map[uint64]bool
	keysOnly bool     // skip the values of the current bucket
	buffers  [][]byte // reusable page buffers by tree depth; used only with keysOnly
}

// The variable order is the byte order of bolt's internal structures. The variable little is the byte order of the data
// that this package stores.
var (
	order  = binary.NativeEndian
	little = binary.LittleEndian
)

// readBolt returns the records of every bucket in key order, and the ID of the newest transaction. To save memory, the
// bucket named by the second argument is read one page at a time, and only its keys are returned. An error describes
// the corruption that was found.
func readBolt(path, large string) (buckets map[string][]boltPair, txid uint64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	r := &boltReader{f: f, size: info.Size(), seen: map[uint64]bool{}}
	if err := r.readMeta(); err != nil {
		return nil, 0, err
	}
	top, err := r.bucket(r.root)
	if err != nil {
		return nil, 0, err
	}
	buckets = map[string][]boltPair{}
	for _, p := range top {
		if p.flags != boltBucket || len(p.value) < boltHeader {
			return nil, 0, errors.New("its list of buckets is damaged")
		}
		r.keysOnly = string(p.key) == large
		root := order.Uint64(p.value)
		var pairs []boltPair
		if root == 0 { // a small bucket is stored inline in the value
			pairs, err = r.inline(p.value[boltHeader:])
		} else {
			pairs, err = r.bucket(root)
		}
		if err != nil {
			return nil, 0, err
		}
		for _, x := range pairs {
			if x.flags != 0 {
				return nil, 0, fmt.Errorf("bucket %q contains an invalid record", p.key)
			}
		}
		buckets[string(p.key)] = pairs
	}
	return buckets, r.txid, nil
}

// boltTransaction returns the ID of the file's newest transaction.
func boltTransaction(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	r := &boltReader{f: f, size: info.Size()}
	err = r.readMeta()
	return r.txid, err
}

// readMeta reads bolt's two meta pages and uses the newest one that is valid.
func (r *boltReader) readMeta() error {
	sizes := []int64{0} // possible offsets of a meta page
	for s := int64(1024); s <= 1<<16; s *= 2 {
		sizes = append(sizes, s)
	}
	for _, at := range sizes {
		buf := make([]byte, boltHeader+boltMetaSize)
		if _, err := r.f.ReadAt(buf, at); err != nil {
			continue
		}
		m := buf[boltHeader:]
		sum := fnv.New64a()
		sum.Write(m[:56])
		if order.Uint32(m) != boltMagic || order.Uint32(m[4:]) != boltVersion || order.Uint64(m[56:]) != sum.Sum64() {
			continue
		}
		size := int64(order.Uint32(m[8:]))
		misplaced := at != 0 && at != size
		if size < 1024 || size > 1<<16 || misplaced {
			continue
		}
		if order.Uint16(buf[8:]) != boltMetaPage || int64(order.Uint64(buf)) != min(at, 1) {
			return errors.New("the header of a meta page is damaged")
		}
		if txid := order.Uint64(m[48:]); r.pageSize == 0 || txid > r.txid {
			r.pageSize = int64(order.Uint32(m[8:]))
			r.root = order.Uint64(m[16:])
			r.pages = order.Uint64(m[40:])
			r.txid = txid
		}
	}
	if r.pageSize == 0 {
		return errors.New("both of its meta pages are invalid")
	}
	if r.pages > uint64(r.size/r.pageSize) {
		return fmt.Errorf("it is truncated: %d pages were written, but the file has only %d", r.pages, r.size/r.pageSize)
	}
	return nil
}

// bucket returns all key-value pairs in the tree at a root page.
func (r *boltReader) bucket(root uint64) ([]boltPair, error) {
	var pairs []boltPair
	err := r.walk(root, 0, nil, &pairs)
	return pairs, err
}

// page reads one page and its overflow pages. A page that was already read causes an error, because each page belongs
// to only one place in the tree.
func (r *boltReader) page(id uint64, depth int) ([]byte, error) {
	if id < 2 || id >= r.pages {
		return nil, fmt.Errorf("page %d is out of range", id)
	}
	var head [boltHeader]byte
	if _, err := r.f.ReadAt(head[:], int64(id)*r.pageSize); err != nil {
		return nil, fmt.Errorf("page %d cannot be read: %w", id, err)
	}
	n := 1 + uint64(order.Uint32(head[12:]))
	if order.Uint64(head[:]) != id || n > r.pages-id {
		return nil, fmt.Errorf("the header of page %d is damaged", id)
	}
	for i := range n {
		if r.seen[id+i] {
			return nil, fmt.Errorf("page %d is used twice", id+i)
		}
		r.seen[id+i] = true
	}
	page := r.pageBuffer(depth, int(int64(n)*r.pageSize))
	if _, err := r.f.ReadAt(page, int64(id)*r.pageSize); err != nil {
		return nil, fmt.Errorf("page %d cannot be read: %w", id, err)
	}
	return page, nil
}

func (r *boltReader) pageBuffer(depth, size int) []byte {
	if !r.keysOnly {
		return make([]byte, size)
	}
	for len(r.buffers) <= depth {
		r.buffers = append(r.buffers, nil)
	}
	if cap(r.buffers[depth]) < size {
		r.buffers[depth] = make([]byte, size)
	}
	return r.buffers[depth][:size]
}

// walk appends the pairs in the subtree at the given page, in order. No key in the subtree may be lower than floor,
// which is the key that the parent page stores for this page.
func (r *boltReader) walk(id uint64, depth int, floor []byte, pairs *[]boltPair) error {
	if depth > boltDepth {
		return errors.New("its page tree is too deep")
	}
	page, err := r.page(id, depth)
	if err != nil {
		return err
	}
	switch order.Uint16(page[8:]) {
	case boltLeaf:
		return r.leafPairs(page, id, floor, pairs)
	case boltBranch:
	default:
		return fmt.Errorf("page %d is neither branch nor leaf", id)
	}
	count := int(order.Uint16(page[10:]))
	if count == 0 || boltHeader+count*boltElement > len(page) {
		return fmt.Errorf("page %d has an invalid element count", id)
	}
	for i := range count {
		at := boltHeader + i*boltElement
		key, _, ok := boltSpan(page, at, count, order.Uint32(page[at:]), order.Uint32(page[at+4:]), 0)
		if !ok {
			return fmt.Errorf("element %d of page %d is out of range", i, id)
		}
		n := len(*pairs)
		hasPrevious := n > 0 && (i > 0 || floor != nil)
		if hasPrevious && bytes.Compare(key, (*pairs)[n-1].key) <= 0 {
			return fmt.Errorf("the keys of page %d are out of order", id)
		}
		if i == 0 {
			key = floor // the first child also holds keys below the first key
		}
		if err := r.walk(order.Uint64(page[at+8:]), depth+1, key, pairs); err != nil {
			return err
		}
	}
	return nil
}

func (r *boltReader) inline(page []byte) (pairs []boltPair, err error) {
	if len(page) < boltHeader || order.Uint16(page[8:]) != boltLeaf {
		return nil, errors.New("a bucket header is damaged")
	}
	err = r.leafPairs(page, 0, nil, &pairs)
	return pairs, err
}

func (r *boltReader) leafPairs(page []byte, id uint64, floor []byte, pairs *[]boltPair) error {
	count := int(order.Uint16(page[10:]))
	if boltHeader+count*boltElement > len(page) {
		return fmt.Errorf("page %d has an invalid element count", id)
	}
	for i := range count {
		at := boltHeader + i*boltElement
		flags := order.Uint32(page[at:])
		key, value, ok := boltSpan(page, at, count, order.Uint32(page[at+4:]), order.Uint32(page[at+8:]), order.Uint32(page[at+12:]))
		if !ok || flags > boltBucket {
			return fmt.Errorf("element %d of page %d is out of range", i, id)
		}
		if n := len(*pairs); n > 0 && bytes.Compare(key, (*pairs)[n-1].key) <= 0 || bytes.Compare(key, floor) < 0 {
			return fmt.Errorf("the keys of page %d are out of order", id)
		}
		if r.keysOnly {
			key, value = bytes.Clone(key), nil
		}
		*pairs = append(*pairs, boltPair{flags, key, value})
	}
	return nil
}

// boltSpan extracts a key and its value from a page. The key's position (pos) is relative to the
// offset of its element in the page.
func boltSpan(page []byte, at, count int, pos, ksize, vsize uint32) (key, value []byte, ok bool) {
	from := uint64(at) + uint64(pos)
	mid := from + uint64(ksize)
	end := mid + uint64(vsize)
	if from < uint64(boltHeader+count*boltElement) || end > uint64(len(page)) || ksize == 0 {
		return nil, nil, false
	}
	return page[from:mid:mid], page[mid:end:end], true
}
