"""What commands do about the images of a job before they submit it: build, upload or push, and pin them."""
