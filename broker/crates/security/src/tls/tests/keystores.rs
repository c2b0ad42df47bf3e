//! Tests of keystore encodings, and of the selection of keys and chains.

use super::*;

#[test]
fn ber_keystore_is_read_and_its_mac_is_verified() {
    let (files, ca) = (Files::new(), TestCa::new("ca"));
    let der = ca.issue("broker").pkcs12("secret", EncryptionAlgorithm::PbeWithHmacSha256AndAes256);
    let open = |content: &[u8]| {
        let path = files.write("ber.p12", [&[0x30, 0x80][..], content, &[0, 0]].concat());
        let settings = [format!("ssl.keystore.location={}", path.display())];
        material(&settings, &["ssl.keystore.password=secret"]).unwrap().chain()
    };
    let mut content = der[4..].to_vec();
    assert_eq!(open(&content).unwrap().len(), 1);
    // The archive ends with the iteration count of the MAC.
    *content.last_mut().unwrap() ^= 1;
    assert!(open(&content).unwrap_err().to_string().contains("the password is wrong"));
    assert!(open(&[0x30_u8, 0x80].repeat(100_000)).is_err());
}
