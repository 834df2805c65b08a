import seatkeeper

VENDOR_KEY = "YOUR_PUBLIC_KEY"  # from "seatkeeper license keygen"

try:
    with seatkeeper.checkout("cad", vendor_keys=[VENDOR_KEY], reacquire=True) as seat:
        for _ in range(3):
            if not seat.wait_valid():
                break
            print("working")
except seatkeeper.SeatkeeperError as error:
    raise SystemExit(f"no license: {error}") from None
