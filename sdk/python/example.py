import seatkeeper

try:
    with seatkeeper.checkout("cad", reacquire=True) as seat:
        for _ in range(3):
            if not seat.wait_valid():
                break
            print("working")
except seatkeeper.SeatkeeperError as error:
    raise SystemExit(f"no license: {error}") from None
