package anabranch

import "encoding/binary"

const (
	limbBase   = 100_000_000
	limbDigits = 8
	limbs      = 8
)

type step [4]uint64

// What a record's counter and its arrival second add to its sequence number, lowest limb first: 2^80 and 2^36.
var (
	counterStep = step{74706176, 96146291, 20892581, 1}
	secondStep  = step{19476736, 687}
)

// decimal calculates sequence numbers. With math/big, their digits would cost more than all other work for a record.
type decimal struct {
	limbs  [limbs]uint64 // The lowest first.
	digits [limbs * limbDigits]byte
}

// parseDecimal takes the server's text, which has at most 56 digits.
func parseDecimal(text string) (d decimal) {
	for at := range d.digits {
		d.digits[at] = '0'
	}
	copy(d.digits[max(len(d.digits)-len(text), 0):], text)
	for at, digit := range d.digits {
		limb := &d.limbs[limbs-1-at/limbDigits]
		*limb = *limb*10 + uint64(digit-'0')
	}
	return d
}

func (d *decimal) add(step step, times uint64) {
	for shift := 0; times > 0; shift, times = shift+1, times/limbBase {
		factor := times % limbBase
		var carry uint64
		for index, limb := range step {
			carry = d.addAt(shift+index, limb*factor+carry)
		}
		for at := shift + len(step); carry > 0 && at < limbs; at++ {
			carry = d.addAt(at, carry)
		}
	}
}

// addAt changes one limb and its digits, and returns the carry.
func (d *decimal) addAt(at int, amount uint64) uint64 {
	sum := d.limbs[at] + amount
	d.limbs[at] = sum % limbBase
	binary.LittleEndian.PutUint64(d.digits[(limbs-1-at)*limbDigits:], eightDigits(sum%limbBase))
	return sum / limbBase
}

// text is valid until the next add.
func (d *decimal) text() []byte {
	start := 0
	if d.limbs[limbs-1] == 0 {
		start = limbDigits
	}
	for start < len(d.digits)-1 && d.digits[start] == '0' {
		start++
	}
	return d.digits[start:]
}

// eightDigits returns them in the order of little-endian bytes.
func eightDigits(limb uint64) uint64 {
	return uint64(fourDigits[limb/10_000]) | uint64(fourDigits[limb%10_000])<<32
}

var fourDigits = func() (table [10_000]uint32) {
	for number := range uint32(len(table)) {
		table[number] = number/1000 | number/100%10<<8 | number/10%10<<16 | number%10<<24 | 0x30303030
	}
	return table
}()
